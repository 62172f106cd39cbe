package main

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"

	"github.com/spf13/cobra"

	"ashlar/s3gw/s3client"
	"ashlar/tools/internal/cli/exit"
	"ashlar/tools/internal/cli/ui"
	"ashlar/tools/signed"
)

func bucketCreateCommand() *cobra.Command {
	var versioning, lock bool
	cmd := &cobra.Command{
		Use: "create BUCKET", Short: "Create a bucket",
		Long: `Create a bucket. If you already own it, that is no error, and --versioning still applies.
But --object-lock fails for an existing bucket that has no object lock.`,
		Example: "  ashlar bucket create photos --versioning",
	}
	cmd.Flags().BoolVar(&versioning, "versioning", false, "keep all versions of its objects")
	cmd.Flags().BoolVar(&lock, "object-lock", false, "enable object lock, and with it versioning")
	return onBucket(cmd, func(c *signed.Client, bucket string) error {
		call := signed.Call{Method: http.MethodPut, Bucket: bucket}
		if lock {
			call.Header = http.Header{"X-Amz-Bucket-Object-Lock-Enabled": {"true"}}
		}
		if err := sendForXML(cmd, c, call, nil); err != nil && !signed.HasCode(err, "BucketAlreadyOwnedByYou") {
			return err
		}
		if lock { // an existing bucket has ignored the header
			if err := c.Do(cmd.Context(), http.MethodGet, bucket, url.Values{"object-lock": {""}}); err != nil {
				return fmt.Errorf("the bucket exists, but object lock cannot be confirmed: %w", err)
			}
		}
		if versioning {
			call = signed.Call{Method: http.MethodPut, Bucket: bucket, Query: url.Values{"versioning": {""}},
				Body: []byte("<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>")}
			if err := sendForXML(cmd, c, call, nil); err != nil {
				return fmt.Errorf("the bucket exists, but versioning was not enabled: %w", err)
			}
		}
		return say(cmd, "The bucket %s is ready.\nNext:  ashlar key create --bucket %[1]s\n", bucket)
	})
}

// sendForXML decodes the response unless into is nil.
func sendForXML(cmd *cobra.Command, c *signed.Client, call signed.Call, into any) error {
	ctx, cancel := context.WithTimeout(cmd.Context(), bucketTimeout)
	defer cancel()
	resp, err := c.Send(ctx, call)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	return s3client.Decode(resp, into)
}

type bucketRow struct {
	Name    string `json:"name"`
	Created string `json:"created"`
}

func bucketListCommand() *cobra.Command {
	var where endpointFlags
	cmd := &cobra.Command{
		Use: "list", Short: "List the buckets of your account", Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			c, err := where.signedClient()
			if err != nil {
				return err
			}
			all, err := s3client.ListBuckets(url.Values{"max-buckets": {"1000"}}, func(query url.Values, page any) error {
				return sendForXML(cmd, c, signed.Call{Method: http.MethodGet, Query: query}, page)
			})
			if rejected, ok := errors.AsType[*signed.Error](err); ok {
				return rejected
			} else if err != nil {
				return err
			}
			rows := []bucketRow{}
			for _, b := range all.Buckets {
				rows = append(rows, bucketRow{Name: b.Name, Created: b.CreationDate})
			}
			if wantsJSON(cmd) {
				return ui.JSON(cmd.OutOrStdout(), map[string]any{"buckets": rows})
			}
			w := ui.NewTable(cmd.OutOrStdout())
			w.Line("BUCKET\tCREATED")
			for _, row := range rows {
				w.Line("%s\t%s", row.Name, row.Created)
			}
			return w.Flush()
		},
	}
	where.add(cmd)
	return addJSON(cmd)
}

func bucketDeleteCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use: "delete BUCKET", Short: "Delete an empty bucket",
		Long: `Delete an empty bucket. One with objects, versions or delete markers is rejected with exit code 3.
Incomplete multipart uploads are deleted with the bucket.`,
	}
	return onBucket(cmd, func(c *signed.Client, bucket string) error {
		if err := c.Do(cmd.Context(), http.MethodDelete, bucket, nil); signed.HasCode(err, "BucketNotEmpty") {
			return exit.Errorf(exit.Rejected, "the bucket %s is not empty: delete its objects, versions and delete markers first", bucket)
		} else if err != nil {
			return err
		}
		return say(cmd, "Deleted the bucket %s.\n", bucket)
	})
}
