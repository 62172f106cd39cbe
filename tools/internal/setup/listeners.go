package setup

import (
	"cmp"
	"context"
	"errors"
	"net"
	"path/filepath"
	"reflect"
	"slices"
	"strings"

	"ashlar/s3gw"
	"ashlar/s3gw/httpsca"
	"ashlar/s3gw/trust"
	"ashlar/tools/settings"
)

const (
	// DefaultListen is HTTP in a container, and on a server that was set up before version 7.
	DefaultListen  = ":9000"
	loopbackListen = "127.0.0.1:9000"
	// ownCAListen leaves port 443 to a web server.
	ownCAListen     = ":9443"
	certifiedListen = ":443"
)

// Listeners are the keys of gateway.toml that say how clients reach the gateway.
type Listeners struct {
	Listen      string   `json:"listen"`
	TLSListen   string   `json:"tls_listen,omitempty"`
	TLSCertFile string   `json:"tls_cert_file,omitempty"`
	TLSKeyFile  string   `json:"tls_key_file,omitempty"`
	TLSNames    []string `json:"tls_names,omitempty"`
}

func listenersOf(c *s3gw.Config) Listeners {
	return Listeners{c.Listen, c.TLSListen, c.TLSCertFile, c.TLSKeyFile, c.TLSNames}
}

// OwnCA reports whether HTTPS has certificates of the cluster's own CA.
func (l Listeners) OwnCA() bool { return l.TLSListen != "" && l.TLSCertFile == "" }

// edit writes the listeners into the text of gateway.toml.
func (l Listeners) edit(text []byte) []byte {
	text = setKeys(text, map[string]string{"listen": l.Listen, "tls-listen": l.TLSListen, "tls-cert-file": l.TLSCertFile, "tls-key-file": l.TLSKeyFile})
	if l.OwnCA() {
		text = SetValue(text, "tls-own-ca", "true")
	}
	if l.OwnCA() && len(l.TLSNames) > 0 {
		text = SetValue(text, "tls-names", quoteAll(l.TLSNames))
	}
	return text
}

// chooseListeners is for a new record. A container's runtime decides who reaches its port.
func (r *Installer) chooseListeners() (err error) {
	l := Listeners{Listen: DefaultListen}
	if r.server {
		l = Listeners{Listen: loopbackListen, TLSListen: ownCAListen}
	}
	r.Record.Listeners, err = r.applyFlags(l)
	r.Record.ListenGiven = r.Options.Listen != ""
	return err
}

// keepListeners takes the listeners of a restored gateway.toml. Like those of a running server, only flags change them.
func (r *Installer) keepListeners(saved *s3gw.Config) (err error) {
	rec := r.Record
	if saved.Listen+saved.TLSListen == "" {
		return nil
	}
	if rec.Listeners, err = r.applyFlags(listenersOf(saved)); err != nil {
		return err
	}
	if strings.HasPrefix(rec.TLSKeyFile, "credential:") { // setup can neither read nor give it
		rec.TLSListen, rec.TLSCertFile, rec.TLSKeyFile = "", "", ""
	}
	if rec.TLSCertFile == "" {
		return nil
	}
	if _, err := readCertificate(rec.TLSCertFile, rec.TLSKeyFile); err != nil {
		return invalid("the certificate for HTTPS: %w: restore it, name another with --tls-cert-file and --tls-key-file, or remove these keys from %s", err, r.ConfigPath("gateway.toml"))
	}
	return nil
}

// applyFlags returns what the options make of the present listeners.
func (r *Installer) applyFlags(present Listeners) (Listeners, error) {
	o, l := r.Options, present
	l.TLSListen, l.TLSCertFile, l.TLSKeyFile = cmp.Or(o.TLSListen, l.TLSListen), cmp.Or(o.TLSCertFile, l.TLSCertFile), cmp.Or(o.TLSKeyFile, l.TLSKeyFile)
	switch {
	case o.TLSCertFile+o.TLSKeyFile != "":
		if err := r.checkCertificate(l); err != nil {
			return l, err
		}
		if l.TLSListen == "" || o.TLSListen == "" && present.OwnCA() && present.TLSListen == ownCAListen {
			l.TLSListen = certifiedListen
		}
	case o.HTTPS || len(o.TLSNames) > 0:
		l.TLSListen = cmp.Or(l.TLSListen, ownCAListen)
	}
	for _, name := range o.TLSNames {
		if err := httpsca.CheckName(name); err != nil {
			return l, invalid("--tls-name %w", err)
		}
		if !l.OwnCA() {
			return l, invalid("--tls-name has no effect, because the certificate in %s has the names", l.TLSCertFile)
		}
	}
	l.TLSNames = appendNew(slices.Clone(l.TLSNames), o.TLSNames)
	// Whoever sets up HTTPS does not mean to leave HTTP open, unless a flag has chosen its address.
	newHTTPS := l.TLSListen != present.TLSListen || l.TLSCertFile != present.TLSCertFile
	if isOpen(l.Listen) && (o.HTTPS || newHTTPS && l.Listen == DefaultListen && !r.Record.ListenGiven) {
		_, port, _ := net.SplitHostPort(l.Listen)
		l.Listen = net.JoinHostPort("127.0.0.1", port)
	}
	l.Listen = cmp.Or(o.Listen, l.Listen)
	return l, nil
}

// isOpen reports whether other machines can reach a listener.
func isOpen(listen string) bool {
	host, _, err := net.SplitHostPort(listen)
	return err == nil && !trust.Local(host)
}

func (r *Installer) checkCertificate(l Listeners) error {
	if !filepath.IsAbs(l.TLSCertFile) || !filepath.IsAbs(l.TLSKeyFile) {
		return invalid("a certificate needs --tls-cert-file and --tls-key-file, as absolute paths")
	}
	for _, path := range []string{l.TLSCertFile, l.TLSKeyFile} {
		if err := r.CheckVisible(path); err != nil {
			return invalid("%w", err)
		}
	}
	if _, err := readCertificate(l.TLSCertFile, l.TLSKeyFile); err != nil {
		return invalid("--tls-cert-file and --tls-key-file: %w", err)
	}
	return nil
}

// proposeListeners prints the line of a proposal that says how clients connect.
func (r *Installer) proposeListeners(l Listeners) {
	var parts []string
	if l.OwnCA() {
		parts = append(parts, "HTTPS at "+l.TLSListen+", with the cluster's own CA")
	} else if l.TLSListen != "" {
		parts = append(parts, "HTTPS at "+l.TLSListen+", for which the gateway gets read access to "+l.TLSKeyFile)
	}
	if isOpen(l.Listen) {
		parts = append(parts, "UNENCRYPTED HTTP at "+l.Listen)
	} else if l.Listen != "" {
		parts = append(parts, "HTTP only at "+l.Listen)
	}
	r.Say("Clients       %s", strings.Join(parts, "; "))
}

// changeListeners applies --listen and the flags of HTTPS in a later run.
func (r *Installer) changeListeners(ctx context.Context) error {
	var cfg s3gw.Config
	if _, err := settings.Read(r.ConfigPath("gateway.toml"), &cfg); err != nil {
		return invalid("%w", err)
	}
	rec, present := r.Record, listenersOf(&cfg)
	l, err := r.applyFlags(present)
	o := r.Options
	given := o.HTTPS || len(o.TLSNames) > 0 || o.Listen+o.TLSListen+o.TLSCertFile+o.TLSKeyFile != ""
	// The record differs if a run was interrupted between the edit and the restart.
	if err != nil || !given || reflect.DeepEqual(l, present) && reflect.DeepEqual(l, rec.Listeners) {
		return err
	}
	if err := checkListeners(map[string][2]string{"--listen": {present.Listen, l.Listen}, "--tls-listen": {present.TLSListen, l.TLSListen}}); err != nil {
		return err
	}
	if err := r.agreeToListeners(present, l); err != nil {
		return err
	}
	if l.OwnCA() {
		if _, err := r.ownCA(cfg.KeyringFile); err != nil {
			return err
		}
	}
	if o.TLSCertFile+o.TLSKeyFile != "" {
		if err := errors.Join(r.LetGatewayRead(l.TLSCertFile), r.LetGatewayRead(l.TLSKeyFile)); err != nil {
			return err
		}
	}
	rec.Listeners, rec.ListenGiven = l, rec.ListenGiven || o.Listen != ""
	if err := r.editGateway(ctx, l.edit); err != nil {
		return err
	}
	return r.SaveRecord()
}

// agreeToListeners asks if permissions change, or if clients lose an endpoint that no flag has named.
func (r *Installer) agreeToListeners(present, l Listeners) error {
	r.proposeListeners(l)
	ask := r.Options.TLSCertFile+r.Options.TLSKeyFile != "" && r.showAccess(r.accessCommands(GatewayService, l.TLSCertFile, l.TLSKeyFile))
	if r.Options.Listen == "" && l.Listen != present.Listen {
		r.Say("Other machines lose HTTP at %s. `--listen %[1]s` keeps it.", present.Listen)
		ask = true
	}
	if present.OwnCA() && !l.OwnCA() {
		r.Say("Clients must then accept the new certificate instead of the cluster's own CA, and use the endpoint that is printed next.")
		ask = true
	}
	if !ask {
		return nil
	}
	return r.Options.Confirm()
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
