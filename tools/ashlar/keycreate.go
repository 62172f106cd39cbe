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

With --bucket, the key can only read and write that bucket's objects, whatever else its user may
do. USER defaults to BUCKET-read-write, or to BUCKET-read with --read-only, and is created if it is
missing. A user who lacks the permission gets it too, but the command fails if that would widen
another key of the user.

Without --bucket, the key has all permissions of its user. To choose the key's id and secret
yourself, pass both --id and --secret-file. Without any of these flags, the command fails if the
user already has two keys.`,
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
		var key *identity.Key
		switch {
		case bucket != "":
			access := identity.BucketAccess{Bucket: bucketNamed(bucket), ReadOnly: readOnly}
			if err = where.checkBucket(ctx, bucket); err == nil {
				key, err = c.CreateBucketKey(ctx, user, access, id, secret)
			}
		case id != "":
			key, err = c.ImportKey(ctx, user, identity.ImportedKey{ID: id, Secret: secret})
		default:
			key, err = c.CreateKey(ctx, user)
		}
		if id != "" {
			return givenKey{key}, err
		}
		return key, err
	})
	f := cmd.Flags()
	f.StringVar(&bucket, "bucket", "", "limit the key to reading and writing the objects of this bucket")
	f.BoolVar(&readOnly, "read-only", false, "limit the key to reading the bucket")
	f.StringVar(&id, "id", "", "id of the new access key (default: generated)")
	f.StringVar(&secretFile, "secret-file", "", "`FILE` with the secret of the new access key; - is standard input")
	return cmd
}

// checkBucket fails only for a bucket that is known to be missing: a caller may manage users without seeing it.
func (e *endpointFlags) checkBucket(ctx context.Context, bucket string) error {
	gateway, name, err := e.bucketClient(bucket)
	if err != nil {
		return err
	}
	if e, ok := errors.AsType[*signed.Error](gateway.Do(ctx, http.MethodHead, name, nil)); ok && e.Status == http.StatusNotFound {
		return fmt.Errorf("there is no bucket %s: `ashlar bucket create %[1]s` creates it", name)
	}
	return nil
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
