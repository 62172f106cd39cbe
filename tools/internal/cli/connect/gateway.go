package connect

import (
	"fmt"
	"net"
	"os"

	"ashlar/s3gw"
	"ashlar/s3gw/textfile"
	"ashlar/tools/dev"
	"ashlar/tools/internal/cli/exit"
	"ashlar/tools/settings"
)

// Gateway is the S3 endpoints of a cluster, and its root key. The key is empty if its secret cannot be read.
type Gateway struct {
	URLs                         []string
	AccessKey, SecretKey, Region string
}

// FindGateway returns the gateways of the dev cluster in dir, or for "" the one that a
// configuration file describes. The error is fs.ErrNotExist if there is no such file.
func FindGateway(dir, path string) (g Gateway, err error) {
	if dir != "" {
		g.URLs, g.AccessKey, g.SecretKey, err = dev.GatewaysOf(dir)
		return g, err
	}
	if _, err := os.Stat(path); err != nil {
		return g, err
	}
	var cfg s3gw.Config
	if _, err := settings.Read(path, &cfg); err != nil {
		return g, exit.With(exit.Usage, err)
	}
	host, port, err := net.SplitHostPort(cfg.Listen)
	if err != nil {
		return g, fmt.Errorf("%s: the gateway listens only with TLS: pass its https URL, with the name in its certificate", path)
	}
	if ip := net.ParseIP(host); host == "" || ip != nil && ip.IsUnspecified() {
		host = "127.0.0.1"
	}
	g = Gateway{URLs: []string{"http://" + net.JoinHostPort(host, port)}, Region: cfg.Region}
	if secret, err := textfile.Secret(cfg.RootSecretFile); err == nil {
		g.AccessKey, g.SecretKey = cfg.RootAccessKey, secret
	}
	return g, nil
}
