package main

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"

	"ashlar/s3gw"
	"ashlar/s3gw/textfile"
)

const gatewayFile = configDir + "/gateway.toml"

// localGateway is the gateway of this server. The access key is empty if its secret cannot be read.
type localGateway struct{ url, accessKey, secretKey, region string }

func configuredGateway(path string) (localGateway, error) {
	if _, err := os.Stat(path); err != nil {
		return localGateway{}, err
	}
	cfg, err := loadConfig[s3gw.Config](path)
	if err != nil {
		return localGateway{}, err
	}
	host, port, err := net.SplitHostPort(cfg.Listen)
	if err != nil {
		return localGateway{}, fmt.Errorf("%s: the gateway listens only with TLS: pass its https URL, with the name in its certificate", path)
	}
	if ip := net.ParseIP(host); host == "" || ip != nil && ip.IsUnspecified() {
		host = "127.0.0.1"
	}
	local := localGateway{url: "http://" + net.JoinHostPort(host, port), region: cfg.Region}
	if secret, err := textfile.Secret(cfg.RootSecretFile); err == nil {
		local.accessKey, local.secretKey = cfg.RootAccessKey, secret
	}
	return local, nil
}

// keys returns the caller's access key. Call it before reading url and region, which it completes.
func (e *endpointFlags) keys() (access, secret string, err error) {
	access, secret, err = e.resolve(gatewayFile)
	if err == nil && !e.named && e.cmd != nil && changesCluster(e.cmd) && !e.cmd.Flags().Changed("endpoint") {
		e.named = true
		fmt.Fprintln(e.cmd.ErrOrStderr(), "Using the cluster at", e.url)
	}
	return access, secret, err
}

// resolve uses the gateway configured in path unless the caller named an endpoint. The root key
// of that file is used only for that gateway, and only if the caller gave no secret and no other key.
func (e *endpointFlags) resolve(path string) (access, secret string, err error) {
	access = cmp.Or(e.accessKey, os.Getenv("ASHLAR_ACCESS_KEY"), os.Getenv("AWS_ACCESS_KEY_ID"))
	secret = cmp.Or(e.secretKey, os.Getenv("ASHLAR_SECRET_KEY"), os.Getenv("AWS_SECRET_ACCESS_KEY"))
	if e.cmd != nil && !e.cmd.Flags().Changed("endpoint") && os.Getenv("AWS_ENDPOINT_URL") == "" {
		local, err := configuredGateway(path)
		switch {
		case errors.Is(err, fs.ErrNotExist), errors.Is(err, fs.ErrPermission):
		case err != nil:
			return "", "", withCode(exitUsage, fmt.Errorf("no --endpoint was given, and %w", err))
		default:
			e.url = local.url
			if !e.cmd.Flags().Changed("region") {
				e.region = cmp.Or(local.region, e.region)
			}
			if secret == "" && (access == "" || access == local.accessKey) {
				access, secret = local.accessKey, local.secretKey
			}
		}
	}
	if access == "" || secret == "" {
		err = withCode(exitUsage, errors.New("no keys: set ASHLAR_ACCESS_KEY and ASHLAR_SECRET_KEY, or --access-key and --secret-key"))
	}
	return access, secret, err
}
