package setup

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"slices"
	"strings"

	"ashlar/placement"
	"ashlar/placement/health"
	"ashlar/s3gw"
	"ashlar/s3gw/textfile"
	"ashlar/tools/internal/cli/ui"
	"ashlar/tools/internal/cluster/alerts"
	"ashlar/tools/settings"
)

// expectedHosts follows an edit of placement.toml.
func (r *Installer) expectedHosts() int {
	var cfg placement.Config
	if _, err := settings.Read(r.ConfigPath("placement.toml"), &cfg); err != nil {
		return r.Record.Plan.Servers
	}
	return cmp.Or(cfg.New.ExpectHosts, r.Record.Plan.Servers)
}

// summarize reads the files as they are now.
func (r *Installer) summarize(ctx context.Context) (err error) {
	var gateway s3gw.Config
	if _, err := settings.Read(r.ConfigPath("gateway.toml"), &gateway); err != nil {
		return err
	}
	res, p := &r.result, r.Record.Plan
	res.Endpoint, res.AccessKey, res.Keyring = Endpoint("http", gateway.Listen, r.Record.Address), gateway.RootAccessKey, gateway.KeyringFile
	certified := r.Record.Address
	if cert, err := readCertificate(gateway.TLSCertFile, gateway.TLSKeyFile); err == nil {
		names := slices.DeleteFunc(slices.Clone(cert.DNSNames), func(name string) bool { return strings.HasPrefix(name, "*") })
		certified = append(names, certified)[0]
		res.Endpoint = Endpoint("https", gateway.TLSListen, certified)
	} else if listenersOf(&gateway).OwnCA() {
		certified = append(slices.Clone(gateway.TLSNames), boundOr(gateway.TLSListen, certified))[0]
		res.Endpoint = Endpoint("https", gateway.TLSListen, certified)
	}
	res.Console, res.tunnel = r.consoleURL(&gateway, certified)
	res.KeyringOnDisks = gateway.KeepsKeyringOnDisks() && gateway.RecoverySecretFile == ""
	res.SecretKey, _ = textfile.Secret(gateway.RootSecretFile) // it may be a credential of the service by now
	if res.status, err = r.status(ctx); err != nil {
		return err
	}
	m, err := r.ClusterMap(ctx)
	if err != nil {
		return err
	}
	if listenersOf(&gateway).OwnCA() {
		if err := r.publishOwnCA(&gateway, m); err != nil {
			return err
		}
		res.TrustCommand = trustCommand(res.CACertificate)
	}
	if isOpen(gateway.Listen) {
		r.note("Other machines can use unencrypted HTTP at %s. `ashlar setup --https` leaves them only HTTPS.", gateway.Listen)
	}
	res.Formed = res.status.Formed
	missing := r.expectedHosts() - len(m.Hosts)
	if res.Formed {
		res.Health = res.status.Verdict
	} else {
		servers := fmt.Sprint(missing, " more servers have")
		if missing == 1 {
			servers = "1 more server has"
		}
		r.note("The endpoint works when %s joined.", servers)
	}
	if p.Formed && r.joined {
		r.note("To move data onto this server's disks, run: ashlar plan")
	}
	if len(p.GatewayKeys) > 0 && r.joined {
		r.note("Copy these settings from the other servers' gateway.toml, and restart ashlar-gateway: %s.", strings.Join(p.GatewayKeys, ", "))
	}
	if r.Options.Join != "" || !slices.Contains(r.ownServices(), PlacementService) {
		return nil
	}
	p.ID, p.Large, p.Small, p.Formed, p.Servers, res.TokenServers = m.Cluster, m.Settings.Large, m.Settings.Small, res.Formed, r.expectedHosts(), max(1, missing)
	if p.Formed {
		p.DisksNeeded, res.TokenServers = 1, 1
	}
	if res.Token, err = r.invite(p, gateway, res.TokenServers); err != nil {
		res.Token, res.TokenServers = "", 0
		r.note("There is no token for further servers: %v.", err)
	}
	return nil
}

// Render prints the result for people.
func (res *Result) Render(w io.Writer) error {
	var b strings.Builder
	next := "ashlar bucket create NAME"
	st := res.status
	if res.Formed {
		state := "ready"
		if st.Verdict != health.Healthy && st.Verdict != health.Repairing {
			state, next = string(st.Verdict), "ashlar status"
		}
		fmt.Fprintf(&b, "\nThe cluster %s is %s: %s, %s, erasure code %s.\n", st.Cluster, state, ui.Count(st.Hosts.Total, "server"), ui.Count(st.Disks.Total, "disk"), st.Code)
		// Zones and unequal servers can make this less than the proposal said.
		switch disks := ui.Count(st.Reads.Disks, "disk"); {
		case st.Reads.Disks <= 0:
			fmt.Fprintln(&b, "Now it does NOT survive the loss of a disk.")
		case st.Reads.Hosts <= 0:
			fmt.Fprintf(&b, "Now it survives the loss of any %s, but NOT of a server.\n", disks)
		default:
			fmt.Fprintf(&b, "Now it survives the loss of any %s or of any %s.\n", disks, ui.Count(st.Reads.Hosts, "server"))
		}
	}
	bundle := ""
	if res.CAFile != "" {
		bundle = " AWS_CA_BUNDLE=" + ui.ShellWord(res.CAFile)
	}
	fmt.Fprintf(&b, "\nThe endpoint and the root key, for aws-cli and other clients:\n\n  export AWS_ENDPOINT_URL=%s%s AWS_DEFAULT_REGION=us-east-1 AWS_ACCESS_KEY_ID=%s AWS_SECRET_ACCESS_KEY=%s\n\n",
		ui.ShellWord(res.Endpoint), bundle, ui.ShellWord(res.AccessKey), ui.ShellWord(res.SecretKey))
	if res.TrustCommand != "" {
		fmt.Fprintf(&b, "On another machine, paste this line after that one. It has the CA's certificate, and no secret:\n\n  %s\n\n", res.TrustCommand)
	}
	switch {
	case res.Console == "":
		fmt.Fprintln(&b, "`ashlar setup --console` turns on the web console.")
	case res.tunnel != "":
		fmt.Fprintf(&b, "The console is at %s. From another machine, first run: %s\n", res.Console, res.tunnel)
	case res.CAFile != "":
		fmt.Fprintf(&b, "The console is at %s. First import the CA's certificate into the browser.\n", res.Console)
	default:
		fmt.Fprintf(&b, "The console is at %s\n", res.Console)
	}
	if res.alertsOff {
		fmt.Fprintln(&b, alerts.Off)
	}
	if res.KeyringOnDisks {
		fmt.Fprintln(&b, "Keep the root secret outside this server: it and the data disks are enough to recover everything.")
	} else if res.Keyring != "" {
		fmt.Fprintf(&b, "Keep a copy of %s outside the cluster: objects cannot be read without it.\n", res.Keyring)
	}
	for _, note := range res.Notes {
		fmt.Fprintln(&b, note)
	}
	if res.Token != "" {
		fmt.Fprintf(&b, "\nTo add up to %s within an hour, run `ashlar setup` with `--join-file -` on each, and paste this line or its token.\n"+
			"The line also works as a command, but other local users can then see the token. Treat it as the root key:\n\n  %s%s\n",
			ui.Count(res.TokenServers, "more server"), joinCommand, res.Token)
	}
	if res.Formed {
		fmt.Fprintf(&b, "\nNext:  %s\n", next)
	}
	_, err := io.WriteString(w, b.String())
	return err
}
