package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"

	"github.com/spf13/cobra"

	"ashlar/s3gw/textfile"
	"ashlar/tools/identity"
	"ashlar/tools/internal/cli/exit"
	"ashlar/tools/signed"
)

func keyCreateCommand() *cobra.Command {
	var (
		where                  endpointFlags
		bucket, id, secretFile string
		readOnly               bool
	)
	cmd := &cobra.Command{
		Use:   "create [USER]",
		Short: "Create an access key for a user or for one bucket; its secret is shown once",
		Long: `Create an access key for a user or for one bucket. Its secret is shown once.

With --bucket, the user is created if it is missing, and gains the permission to read and write
the bucket's objects. USER defaults to BUCKET-read-write, or to BUCKET-read with --read-only. The
permission applies to all keys of the user, and replaces that of an earlier run for this bucket.
To choose the key's id and secret yourself, pass both --id and --secret-file. Without them, the
command fails if the user already has two keys.`,
		Example: `  ashlar key create ann
  ashlar key create --bucket photos --read-only
  ashlar key create ann --id gallery --secret-file gallery.secret`,
	}
	cmd.Args = func(cmd *cobra.Command, args []string) error {
		switch {
		case len(args) > 1 || bucket == "" && (len(args) == 0 || cmd.Flags().Changed("bucket")):
			return exit.Errorf(exit.Usage, "ashlar key create wants a user, or --bucket")
		case readOnly && bucket == "":
			return exit.Errorf(exit.Usage, "--read-only goes with --bucket")
		case (id == "") != (secretFile == ""):
			return exit.Errorf(exit.Usage, "--id and --secret-file go together")
		}
		return nil
	}
	where.onIdentity(cmd, func(ctx context.Context, c *identity.Client, args []string) (rendered, error) {
		secret, err := readGivenSecret(cmd.InOrStdin(), secretFile)
		if err != nil {
			return nil, exit.With(exit.Usage, err)
		}
		user := strings.Join(args, "")
		if bucket != "" {
			gateway, name, err := where.bucketClient(bucket)
			if err != nil {
				return nil, err
			}
			// A caller may manage users without seeing the bucket.
			if e, ok := errors.AsType[*signed.Error](gateway.Do(ctx, http.MethodHead, name, nil)); ok && e.Status == http.StatusNotFound {
				return nil, fmt.Errorf("there is no bucket %s: `ashlar bucket create %[1]s` creates it", name)
			}
			if user, err = c.GrantBucket(ctx, user, name, readOnly); err != nil {
				return nil, err
			}
		}
		key, err := createKey(ctx, c, user, id, secret)
		if err != nil && bucket != "" {
			access := "read and write"
			if readOnly {
				access = "read"
			}
			return nil, fmt.Errorf("%w\nThe permission to %s the bucket %s is already set, and applies to any existing keys of %s",
				err, access, bucketNamed(bucket), user)
		}
		return key, err
	})
	f := cmd.Flags()
	f.StringVar(&bucket, "bucket", "", "permit reading and writing the objects of this bucket")
	f.BoolVar(&readOnly, "read-only", false, "permit only reading the bucket")
	f.StringVar(&id, "id", "", "id of the new access key (default: generated)")
	f.StringVar(&secretFile, "secret-file", "", "`FILE` with the secret of the new access key; - is standard input")
	return cmd
}

// createKey has the gateway generate the key if id is empty.
func createKey(ctx context.Context, c *identity.Client, user, id, secret string) (rendered, error) {
	if id == "" {
		return c.CreateKey(ctx, user)
	}
	key, err := c.ImportKey(ctx, user, identity.ImportedKey{ID: id, Secret: secret})
	return givenKey{key}, err
}

func readGivenSecret(stdin io.Reader, path string) (string, error) {
	switch path {
	case "":
		return "", nil
	case "-":
		text, err := io.ReadAll(io.LimitReader(stdin, 4096))
		return strings.TrimSpace(string(text)), err
	}
	return textfile.Secret(path)
}

// givenKey is an access key whose secret the caller knows.
type givenKey struct{ *identity.Key }

func (k givenKey) Render(w io.Writer) error {
	_, err := fmt.Fprintf(w, "%s has the access key %s.\n", k.User, k.ID)
	return err
}
