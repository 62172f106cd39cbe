package main

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"ashlar/internal/accesskey"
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
	return &signed.Client{Endpoint: e.url, Keys: signed.Keys{AccessKey: access, SecretKey: secret, Token: e.token, Region: e.region}}, err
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
	// token is that of temporary credentials.
	token string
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

// given returns what the flags and the environment say of the caller's key, and sets token.
func (e *endpointFlags) given() (access, secret string, err error) {
	k, err := accesskey.Named(accesskey.Key{ID: e.accessKey, Secret: e.secretKey}, os.Getenv)
	e.token = k.Token
	return k.ID, k.Secret, exit.With(exit.Usage, err)
}

// orRootKey uses the root key of a gateway only if the caller gave no secret and no other key.
func (e *endpointFlags) orRootKey(access, secret string, g connect.Gateway) (string, string) {
	if secret != "" || access != "" && access != g.AccessKey {
		return access, secret
	}
	e.accessKey, e.secretKey, e.token = g.AccessKey, g.SecretKey, "" // for the next call, which has a URL
	return g.AccessKey, g.SecretKey
}

// resolve uses the gateway of the dev cluster, or else the one configured in path, unless the caller
// named an endpoint. The root key is used only for that gateway.
func (e *endpointFlags) resolve(path string) (access, secret string, err error) {
	if access, secret, err = e.given(); err != nil {
		return "", "", err
	}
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
			access, secret = e.orRootKey(access, secret, found)
		}
	}
	if access == "" || secret == "" {
		err = exit.Errorf(exit.Usage, "no keys: set ASHLAR_ACCESS_KEY and ASHLAR_SECRET_KEY, or --access-key and --secret-key")
	}
	return access, secret, err
}
