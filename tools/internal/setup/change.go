package setup

import (
	"cmp"
	"context"
	"errors"
	"net"
	"net/netip"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"syscall"

	"ashlar/daemon"
	"ashlar/s3gw"
	"ashlar/tools/settings"
)

// configuredAddress follows an edit of daemon.toml.
func (r *Installer) configuredAddress(otherwise string) string {
	var cfg daemon.Config
	_, _ = settings.Read(r.ConfigPath("daemon.toml"), &cfg) // a later step reports the error
	if at, err := netip.ParseAddrPort(cfg.ListenRPC); err == nil && !at.Addr().IsUnspecified() {
		host, _, _ := net.SplitHostPort(cfg.ListenRPC)
		return host
	}
	return otherwise
}

// isOwnAddress is false only if the kernel says that no interface has the address.
func isOwnAddress(address string) bool {
	ln, err := net.Listen("tcp", net.JoinHostPort(address, "0"))
	if err == nil {
		ln.Close()
	}
	return !errors.Is(err, syscall.EADDRNOTAVAIL)
}

// agreeToMove records a new --address of a server that is set up.
func (r *Installer) agreeToMove() error {
	rec := r.Record
	if rec.MovedFrom == "" && rec.Done {
		rec.Address = r.configuredAddress(rec.Address)
	}
	old := rec.Address
	switch {
	case !Differs(r.Options.Address, old) && isOwnAddress(old):
		return nil
	case !rec.Done || rec.MovedFrom != "":
		return denied("setup was interrupted while this server had the address %s: give it that address again and finish, or run `ashlar setup --start-over`", old)
	case !Differs(r.Options.Address, old):
		return invalid("this server no longer has the address %s: `ashlar setup --address %s` changes it in all files", old, defaultAddress())
	}
	if err := r.chooseAddress(""); err != nil {
		return err
	}
	if !isOwnAddress(rec.Address) {
		return invalid("--address %s: no interface of this server has that address", rec.Address)
	}
	r.Say("The address of %s changes from %s to %s, and its services restart.", rec.Name, old, rec.Address)
	if err := r.Options.Confirm(); err != nil {
		return err
	}
	rec.MovedFrom = old
	return r.SaveRecord()
}

// moved replaces the previous address in a text. What was on localhost for safety, such as the
// console, stays there.
func (r *Installer) moved(text string) string {
	old, ports := r.Record.MovedFrom, `\d+`
	if old == "" {
		return text
	}
	p := r.Ports
	if old == "127.0.0.1" || old == "::1" {
		ports = strings.Join([]string{strconv.Itoa(p.Peer), strconv.Itoa(p.Placement), strconv.Itoa(p.Data), strconv.Itoa(p.Daemon)}, "|")
	}
	at := regexp.MustCompile(`(^|["'/])` + regexp.QuoteMeta(net.JoinHostPort(old, "")) + `(` + ports + `)\b`)
	return at.ReplaceAllString(text, "${1}"+net.JoinHostPort(r.Record.Address, "${2}"))
}

// moveAddress needs no new certificates, because they name no address. The other servers learn
// it from the quorum.
func (r *Installer) moveAddress(ctx context.Context) error {
	rec := r.Record
	if rec.MovedFrom == "" {
		return nil
	}
	if err := r.stopServices(ctx); err != nil {
		return err
	}
	for _, s := range r.ownServices() {
		if err := r.EditConfig(s, func(text []byte) []byte { return []byte(r.moved(string(text))) }); err != nil {
			return err
		}
	}
	for i, m := range rec.Members {
		rec.Members[i].Peer, rec.Members[i].RPC = r.moved(m.Peer), r.moved(m.RPC)
	}
	rec.Listen, rec.TLSListen = r.moved(rec.Listen), r.moved(rec.TLSListen)
	rec.MovedFrom, r.result.Changed = "", true
	return r.SaveRecord()
}

func (r *Installer) stopServices(ctx context.Context) error {
	for _, s := range slices.Backward(Services) {
		if err := r.Stop(ctx, s.Name); err != nil {
			return err
		}
	}
	return nil
}

// changeListeners applies --listen and the flags of HTTPS in a later run.
func (r *Installer) changeListeners(ctx context.Context) error {
	o, rec := r.Options, r.Record
	if !Differs(o.Listen, rec.Listen) && !Differs(o.TLSListen, rec.TLSListen) && !Differs(o.TLSCertFile, rec.TLSCertFile) && !Differs(o.TLSKeyFile, rec.TLSKeyFile) {
		return nil
	}
	path := r.ConfigPath("gateway.toml")
	var cfg s3gw.Config
	if _, err := settings.Read(path, &cfg); err != nil {
		return invalid("%w", err)
	}
	keys := map[string]string{"listen": o.Listen}
	if o.TLSListen+o.TLSCertFile+o.TLSKeyFile != "" {
		r.Options.TLSListen, r.Options.TLSCertFile, r.Options.TLSKeyFile = cmp.Or(o.TLSListen, cfg.TLSListen), cmp.Or(o.TLSCertFile, cfg.TLSCertFile), cmp.Or(o.TLSKeyFile, cfg.TLSKeyFile)
		if err := r.chooseHTTPS(); err != nil {
			return err
		}
		keys["tls-listen"], keys["tls-cert-file"], keys["tls-key-file"] = rec.TLSListen, rec.TLSCertFile, rec.TLSKeyFile
	}
	rec.Listen = cmp.Or(o.Listen, cfg.Listen)
	if err := checkListeners(map[string][2]string{"--listen": {cfg.Listen, rec.Listen}, "--tls-listen": {cfg.TLSListen, keys["tls-listen"]}}); err != nil {
		return err
	}
	if keys["tls-listen"] != "" {
		if err := r.askForAccess(r.accessCommands(GatewayService, rec.TLSCertFile, rec.TLSKeyFile)); err != nil {
			return err
		}
		if err := errors.Join(r.LetGatewayRead(rec.TLSCertFile), r.LetGatewayRead(rec.TLSKeyFile)); err != nil {
			return err
		}
	}
	if err := r.editGateway(ctx, func(text []byte) []byte { return setKeys(text, keys) }); err != nil {
		return err
	}
	return r.SaveRecord()
}

// checkListeners tries the gateway's new addresses, given after the present ones. Of a port that
// the gateway has now, only the host can be tried.
func checkListeners(byFlag map[string][2]string) error {
	for flag, at := range byFlag {
		if at[1] == "" || at[1] == at[0] {
			continue
		}
		_, present, _ := net.SplitHostPort(at[0])
		if host, port, err := net.SplitHostPort(at[1]); err == nil && port == present {
			at[1] = net.JoinHostPort(host, "0")
		}
		ln, err := net.Listen("tcp", at[1])
		if err != nil {
			return invalid("%w: stop the program that uses the port, or pass another %s", err, flag)
		}
		defer ln.Close()
	}
	return nil
}

// editGateway changes gateway.toml, and restarts a gateway that was running.
func (r *Installer) editGateway(ctx context.Context, change func([]byte) []byte) error {
	if r.Record.Done { // the restart must not find an unfinished edit
		if _, _, err := settings.Check(r.ConfigPath("gateway.toml")); err != nil {
			return invalid("%w", err)
		}
	}
	if err := r.EditConfig(GatewayService, change); err != nil {
		return err
	}
	r.result.Changed = true
	if err := r.Stop(ctx, GatewayService.Name); err != nil || !r.Record.Done {
		return err
	}
	return r.Start(ctx, GatewayService.Name)
}
