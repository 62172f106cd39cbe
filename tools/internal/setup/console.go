package setup

import (
	"context"
	"fmt"
	"net"
	"os"
	"regexp"
	"strconv"

	"ashlar/placement/wire"
	"ashlar/s3gw"
	"ashlar/s3gw/console"
	"ashlar/s3gw/textfile"
	"ashlar/tools/settings"
)

// consoleAddress is open to other machines only with a certificate, because secrets are typed there.
func (r *run) consoleAddress(certFile string) string {
	host := "127.0.0.1"
	if certFile != "" {
		host = ""
	}
	return net.JoinHostPort(host, strconv.Itoa(r.Ports.Console))
}

// enableConsole is the only change that a later run makes to a file. A console that is
// configured keeps its address and mode.
func (r *run) enableConsole(ctx context.Context) error {
	if !r.opt.Console && (!r.record.Console || r.record.Done) {
		return nil
	}
	path := r.config("gateway.toml")
	var cfg s3gw.Config
	if _, err := settings.Read(path, &cfg); err != nil || cfg.Console != "" {
		return err
	}
	address := r.consoleAddress(cfg.TLSCertFile)
	ln, err := net.Listen("tcp", address)
	if err != nil {
		return invalid("--console: %w: stop the program that uses the port, or set another in %s", err, path)
	}
	ln.Close()
	if r.record.Done { // the restart must not find an unfinished edit
		if _, _, err := settings.Check(path); err != nil {
			return invalid("%w", err)
		}
	}
	info, err := os.Stat(path)
	if err != nil {
		return err
	}
	text, err := textfile.Read(path)
	if err != nil {
		return err
	}
	if cfg.ConsoleMode == "" {
		text = setKey(text, "console-mode", console.ModeReadWrite)
	}
	if err := wire.WriteFile(path, setKey(text, "console", address), 0o600); err != nil {
		return err
	}
	if err := r.Give(path, "", gatewayService.user, info.Mode().Perm()); err != nil {
		return err
	}
	r.result.Changed = true
	if err := r.Stop(ctx, gatewayService.name); err != nil || !r.record.Done {
		return err
	}
	return r.Start(ctx, gatewayService.name)
}

var firstTable = regexp.MustCompile(`(?m)^[ \t]*\[`)

// setKey sets a top-level key that is empty or missing, in place of its commented line if there is one.
func setKey(text []byte, key, value string) []byte {
	line, top := fmt.Sprintf("%s = %q", key, value), text
	if at := firstTable.FindIndex(text); at != nil {
		top = text[:at[0]]
	}
	for _, start := range []string{`(?m)^[ \t]*`, `(?m)^#`} {
		if at := regexp.MustCompile(start + key + `[ \t]*=.*`).FindIndex(top); at != nil {
			return fmt.Appendf(nil, "%s%s%s", text[:at[0]], line, text[at[1]:])
		}
	}
	return fmt.Appendf(nil, "%s\n%s", line, text)
}

// consoleURL returns where browsers find the console, and the tunnel that a loopback address needs.
func (r *run) consoleURL(cfg *s3gw.Config, certifiedName string) (url, tunnel string) {
	host, port, err := net.SplitHostPort(cfg.Console)
	switch {
	case err != nil:
		return "", ""
	case host == "localhost" || net.ParseIP(host).IsLoopback():
		return "http://" + cfg.Console, fmt.Sprintf("ssh -L %s:%s %s", port, cfg.Console, r.record.Address)
	}
	return endpoint("https", cfg.Console, certifiedName), ""
}
