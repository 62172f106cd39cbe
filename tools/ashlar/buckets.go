package main

import (
	"context"
	"encoding/json"
	"encoding/xml"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"text/tabwriter"

	"github.com/spf13/cobra"

	"ashlar/tools/signed"
)

func bucketCreateCommand() *cobra.Command {
	var (
		where            endpointFlags
		versioning, lock bool
	)
	cmd := &cobra.Command{
		Use: "create BUCKET", Short: "Create a bucket", Args: exactArgs(1, "a bucket"),
		Long:    "Create a bucket. If you already own it, that is no error.",
		Example: "  ashlar bucket create photos --versioning",
		RunE: func(cmd *cobra.Command, args []string) error {
			c, bucket, err := where.bucketClient(args[0])
			if err != nil {
				return err
			}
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
			_, err = fmt.Fprintf(cmd.OutOrStdout(), "The bucket %s is ready.\nNext:  ashlar key create --bucket %[1]s\n", bucket)
			return err
		},
	}
	where.add(cmd)
	cmd.Flags().BoolVar(&versioning, "versioning", false, "keep all versions of its objects")
	cmd.Flags().BoolVar(&lock, "object-lock", false, "enable object lock, and with it versioning")
	return cmd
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
	if into == nil {
		return nil
	}
	return xml.NewDecoder(resp.Body).Decode(into)
}

type bucketRow struct {
	Name    string `json:"name"`
	Created string `json:"created" xml:"CreationDate"`
}

func bucketListCommand() *cobra.Command {
	var (
		where  endpointFlags
		asJSON bool
	)
	cmd := &cobra.Command{
		Use: "list", Short: "List the buckets", Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			c, err := where.signedClient()
			if err != nil {
				return err
			}
			rows := []bucketRow{}
			for query := (url.Values{"max-buckets": {"1000"}}); ; {
				var page struct {
					Buckets           []bucketRow `xml:"Buckets>Bucket"`
					ContinuationToken string
				}
				if err := sendForXML(cmd, c, signed.Call{Method: http.MethodGet, Query: query}, &page); err != nil {
					if rejected, ok := errors.AsType[*signed.Error](err); ok {
						return rejected
					}
					return err
				}
				if rows = append(rows, page.Buckets...); page.ContinuationToken == "" {
					break
				}
				query.Set("continuation-token", page.ContinuationToken)
			}
			if asJSON {
				return json.NewEncoder(cmd.OutOrStdout()).Encode(map[string]any{"buckets": rows})
			}
			w := tabwriter.NewWriter(cmd.OutOrStdout(), 0, 0, 2, ' ', 0)
			fmt.Fprintln(w, "BUCKET\tCREATED")
			for _, row := range rows {
				fmt.Fprintf(w, "%s\t%s\n", row.Name, row.Created)
			}
			return w.Flush()
		},
	}
	where.add(cmd)
	cmd.Flags().BoolVar(&asJSON, "json", false, "print one line of JSON")
	return cmd
}

func bucketDeleteCommand() *cobra.Command {
	var where endpointFlags
	cmd := &cobra.Command{
		Use: "delete BUCKET", Short: "Delete an empty bucket", Args: exactArgs(1, "a bucket"),
		Long: "Delete an empty bucket. One with objects, versions or delete markers is rejected with exit code 3.",
		RunE: func(cmd *cobra.Command, args []string) error {
			c, bucket, err := where.bucketClient(args[0])
			if err != nil {
				return err
			}
			if err := c.Do(cmd.Context(), http.MethodDelete, bucket, nil); signed.HasCode(err, "BucketNotEmpty") {
				return withCode(exitRefused, fmt.Errorf("the bucket %s is not empty: delete its objects, versions and delete markers first", bucket))
			} else if err != nil {
				return err
			}
			_, err = fmt.Fprintf(cmd.OutOrStdout(), "Deleted the bucket %s.\n", bucket)
			return err
		},
	}
	where.add(cmd)
	return cmd
}
