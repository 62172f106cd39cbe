package main

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"ashlar/s3gw/s3"
	"ashlar/tools/internal/cli/connect"
	"ashlar/tools/internal/cli/exit"
	"ashlar/tools/signed"
)

// bucketFunc is the work of a command that calls a gateway about one bucket.
type bucketFunc func(c *signed.Client, bucket string) error

// onBucket runs cmd for the bucket of its argument. Usage errors are found before, in PreRunE.
func onBucket(cmd *cobra.Command, run bucketFunc) *cobra.Command {
	var where endpointFlags
	where.add(cmd)
	if cmd.Args == nil {
		cmd.Args = exactArgs(1, "a bucket")
	}
	cmd.RunE = func(_ *cobra.Command, args []string) error {
		c, bucket, err := where.bucketClient(args[0])
		if err != nil {
			return err
		}
		return run(c, bucket)
	}
	return cmd
}

// bucketNamed accepts s3://BUCKET/ too.
func bucketNamed(arg string) string { return strings.TrimSuffix(strings.TrimPrefix(arg, "s3://"), "/") }

// bucketClient returns a client of the gateway, and the bucket that an argument names.
func (e *endpointFlags) bucketClient(arg string) (c *signed.Client, bucket string, err error) {
	bucket = bucketNamed(arg)
	if _, err := s3.ParseBucket(bucket); err != nil {
		return nil, "", exit.Errorf(exit.Usage, "%q is no name of a bucket: want one such as photos, without a path", arg)
	}
	c, err = e.signedClient()
	return c, bucket, err
}

func (e *endpointFlags) signedClient() (*signed.Client, error) {
	access, secret, err := e.keys()
	c := &signed.Client{Endpoint: e.url, Keys: signed.Keys{AccessKey: access, SecretKey: secret, Region: e.region}}
	if c.AccessKey == os.Getenv("AWS_ACCESS_KEY_ID") {
		c.Token = os.Getenv("AWS_SESSION_TOKEN")
	}
	return c, err
}

const endpointDefault = "http://127.0.0.1:9000"

// bucketTimeout bounds the wait for the next bytes of a response.
const bucketTimeout = 30 * time.Second

// endpointFlags name a gateway and the caller's access key.
type endpointFlags struct {
	url, accessKey, secretKey, region string
	// cmd is the command with the --endpoint flag, nil if there is none.
	cmd *cobra.Command
	// named: the endpoint was printed.
	named bool
	// warned: the warning about two keys was printed.
	warned bool
}

func (e *endpointFlags) add(cmd *cobra.Command) {
	f := cmd.Flags()
	f.StringVar(&e.url, "endpoint", os.Getenv("AWS_ENDPOINT_URL"), "`URL` of a gateway (default: AWS_ENDPOINT_URL, that of --dir or "+connect.GatewayFile+", or "+endpointDefault+")")
	addDirFlag(cmd)
	e.cmd = cmd
	e.addKeys(cmd)
}

// addKeys adds the flags for the caller's access key.
func (e *endpointFlags) addKeys(cmd *cobra.Command) {
	f := cmd.Flags()
	f.StringVar(&e.accessKey, "access-key", "", "access key (default from ASHLAR_ACCESS_KEY or AWS_ACCESS_KEY_ID)")
	f.StringVar(&e.secretKey, "secret-key", "", "secret key (default from ASHLAR_SECRET_KEY or AWS_SECRET_ACCESS_KEY)")
	f.StringVar(&e.region, "region", cmp.Or(os.Getenv("AWS_DEFAULT_REGION"), "us-east-1"), "region to sign for")
}

// keys returns the caller's access key. Call it before reading url and region, which it completes.
func (e *endpointFlags) keys() (access, secret string, err error) {
	access, secret, err = e.resolve(connect.GatewayFile)
	if err == nil && !e.named && e.cmd != nil && changesCluster(e.cmd) && !e.cmd.Flags().Changed("endpoint") {
		e.named = true
		fmt.Fprintln(e.cmd.ErrOrStderr(), "Using the cluster at", e.url)
	}
	return access, secret, err
}

// given returns the key of the flags or the environment. It warns if the environment has two, because
// commands print a new key as AWS_ACCESS_KEY_ID, and the other may be that of another account.
func (e *endpointFlags) given() (access, secret string) {
	own, aws := os.Getenv("ASHLAR_ACCESS_KEY"), os.Getenv("AWS_ACCESS_KEY_ID")
	access = cmp.Or(e.accessKey, own, aws)
	secret = cmp.Or(e.secretKey, os.Getenv("ASHLAR_SECRET_KEY"), os.Getenv("AWS_SECRET_ACCESS_KEY"))
	switch {
	case own == "" || aws == "" || own == aws:
	case access == aws:
		secret = cmp.Or(e.secretKey, os.Getenv("AWS_SECRET_ACCESS_KEY"))
	case e.accessKey == "" && !e.warned:
		e.warned = true
		var out io.Writer = os.Stderr
		if e.cmd != nil {
			out = e.cmd.ErrOrStderr()
		}
		fmt.Fprintln(out, "ashlar: warning: ASHLAR_ACCESS_KEY and AWS_ACCESS_KEY_ID are different keys, and this command uses ASHLAR_ACCESS_KEY. "+
			"To use the other, run `unset ASHLAR_ACCESS_KEY ASHLAR_SECRET_KEY`.")
	}
	return access, secret
}

// resolve uses the gateway of the dev cluster, or else the one configured in path, unless the caller
// named an endpoint. The root key is used only for that gateway, and only if the caller gave no secret
// and no other key.
func (e *endpointFlags) resolve(path string) (access, secret string, err error) {
	access, secret = e.given()
	if e.cmd != nil && e.url == "" {
		dir := flagValue(e.cmd, "dir")
		found, err := connect.FindGateway(dir, path)
		if dir != "" && !e.cmd.Flags().Changed("dir") && secret != "" && secret != found.SecretKey {
			dir = "" // another key may be for another cluster, which ./ashlar-dev must not hide
			found, err = connect.FindGateway(dir, path)
		}
		switch {
		case dir == "" && (errors.Is(err, fs.ErrNotExist) || errors.Is(err, fs.ErrPermission)):
			e.url = endpointDefault
		case err != nil:
			return "", "", exit.Errorf(exit.Usage, "no --endpoint was given, and %w", err)
		default:
			e.url = found.URLs[0]
			if !e.cmd.Flags().Changed("region") {
				e.region = cmp.Or(found.Region, e.region)
			}
			if secret == "" && (access == "" || access == found.AccessKey) {
				access, secret = found.AccessKey, found.SecretKey
				e.accessKey, e.secretKey = access, secret // for the next call, which has a URL
			}
		}
	}
	if access == "" || secret == "" {
		err = exit.Errorf(exit.Usage, "no keys: set ASHLAR_ACCESS_KEY and ASHLAR_SECRET_KEY, or --access-key and --secret-key")
	}
	return access, secret, err
}
