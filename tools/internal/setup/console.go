package setup

import (
	"context"
	"fmt"
	"net"
	"strconv"

	"ashlar/s3gw"
	"ashlar/s3gw/console"
	"ashlar/tools/settings"
)

// consoleAddress is open to other machines only if HTTPS is, because secrets are typed there.
func (r *Installer) consoleAddress(tlsListen string) string {
	host := "127.0.0.1"
	if isOpen(tlsListen) {
		host = ""
	}
	return net.JoinHostPort(host, strconv.Itoa(r.Ports.Console))
}

// enableConsole leaves a console that is configured with its address and mode.
func (r *Installer) enableConsole(ctx context.Context) error {
	if !r.Options.Console && (!r.Record.Console || r.Record.Done) {
		return nil
	}
	path := r.ConfigPath("gateway.toml")
	var cfg s3gw.Config
	if _, err := settings.Read(path, &cfg); err != nil || cfg.Console != "" {
		return err
	}
	address := r.consoleAddress(cfg.TLSListen)
	ln, err := net.Listen("tcp", address)
	if err != nil {
		return invalid("--console: %w: stop the program that uses the port, or set another in %s", err, path)
	}
	ln.Close()
	return r.editGateway(ctx, func(text []byte) []byte {
		if cfg.ConsoleMode == "" {
			text = setKey(text, "console-mode", console.ModeReadWrite)
		}
		return setKey(text, "console", address)
	})
}

// consoleURL returns where browsers find the console, and the tunnel that a loopback address needs.
func (r *Installer) consoleURL(cfg *s3gw.Config, certifiedName string) (url, tunnel string) {
	host, port, err := net.SplitHostPort(cfg.Console)
	switch {
	case err != nil:
		return "", ""
	case host == "localhost" || net.ParseIP(host).IsLoopback():
		return "http://" + cfg.Console, fmt.Sprintf("ssh -L %s:%s %s", port, cfg.Console, r.Record.Address)
	}
	return Endpoint("https", cfg.Console, certifiedName), ""
}
