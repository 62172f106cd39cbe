package setup

import (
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

// moveAddress needs no new certificates: internal ones name no address, and the gateway issues its own.
// The other servers learn it from the quorum.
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
