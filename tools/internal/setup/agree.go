package setup

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"regexp"
	"slices"
	"strings"
	"time"

	"ashlar"
	"ashlar/placement/client"
	"ashlar/placement/pki"
	"ashlar/placement/wire"
	"ashlar/s3gw/keyring"
	"ashlar/s3gw/store"
	"ashlar/s3gw/textfile"
	"ashlar/tools/internal/cli/ui"
)

const (
	serversMax  = 1000
	joinTimeout = 30 * time.Second
)

var (
	validName      = regexp.MustCompile(`^[A-Za-z0-9][A-Za-z0-9._-]{0,47}$`)
	ValidAccessKey = regexp.MustCompile(`^[A-Za-z0-9][A-Za-z0-9._@-]{2,127}$`)
)

// Agree proposes what to do, asks, obtains the keys, and records all of it.
func (r *Installer) Agree(ctx context.Context) error {
	if err := r.CheckUnused(); err != nil {
		return err
	}
	err := r.newRecord()
	switch {
	case err != nil:
	case r.Options.Join != "":
		err = r.agreeToJoin(ctx, func() error { return r.chooseJoiningDisks(ctx) })
	default:
		err = r.agreeFirst(ctx)
	}
	if err != nil {
		return err
	}
	return r.SaveRecord()
}

func (r *Installer) newRecord() error {
	o := r.Options
	if o.Name == "" {
		host, err := os.Hostname()
		if err != nil {
			return err
		}
		o.Name, _, _ = strings.Cut(host, ".")
	}
	for flag, name := range map[string]string{"name": o.Name, "zone": cmp.Or(o.Zone, "a"), "cluster": cmp.Or(o.Cluster, "a")} {
		if !validName.MatchString(name) {
			return invalid("--%s %q: want up to 48 letters, digits, dots, dashes and underscores", flag, name)
		}
	}
	r.Record = &Record{Name: o.Name, Patterns: o.Disks, Console: o.Console}
	return r.chooseListeners()
}

// CheckUnused rejects a server that was configured by hand or has the state of a cluster.
func (r *Installer) CheckUnused() error {
	for _, s := range Services {
		if path := r.ConfigPath(s.Name + ".toml"); Exists(path) {
			return denied("%s exists, so this server was configured by hand: setup changes nothing. See \"Configure and start the services\" in docs/start/install.md. If it has lost its system disk, %s", path, recoverCommands)
		}
		if hasState(r.StatePath(s.Name)) {
			return denied("%s has the state of an earlier installation: restore its configuration, or move the directory away if its objects are not needed", r.StatePath(s.Name))
		}
	}
	if Exists(r.ConfigPath(OperatorDir)) {
		return denied("%s has the certificate of an earlier installation: move it away. If the system disk was lost, %s", r.ConfigPath(OperatorDir), recoverCommands)
	}
	return nil
}

func (r *Installer) agreeFirst(ctx context.Context) (err error) {
	o, rec := r.Options, r.Record
	servers := cmp.Or(o.Servers, 1)
	if err := r.chooseFirstAddress(servers); err != nil {
		return err
	}
	keys, err := r.FirstSecrets()
	if err != nil {
		return err
	}
	if _, err := r.ChooseDisks(ctx, ashlar.ClusterID(ashlar.NewID())); err != nil {
		return err
	}
	s := Shape{servers, len(rec.Unclaimed)}
	code := cmp.Or(o.Code, s.Propose())
	if code.Pieces() > s.Servers*s.Disks {
		return invalid("--code %v needs %d disks, and there are %d: setup proposes %v", code, code.Pieces(), s.Servers*s.Disks, s.Propose())
	}
	rec.First, rec.Member, rec.Zone, rec.Members = true, true, cmp.Or(o.Zone, "main"), []client.Member{r.Self()}
	rec.Plan = Plan{
		Cluster: cmp.Or(o.Cluster, "main"), Zone: rec.Zone, Servers: servers, Members: s.members(),
		Large: code, Small: s.Small(), DisksNeeded: s.DisksNeeded(code), KeyringOffDisks: o.KeyringOffDisks,
	}
	r.Say("Cluster       %s, with %s (--servers)", rec.Plan.Cluster, ui.Count(servers, "server"))
	r.Say("Erasure code  %v (--code): %d %% of the raw capacity is usable. `ashlar class set` changes it later.", code, usablePercent(code))
	r.Say("Survives      %s", s.Survives(code))
	if o.Code == (ashlar.Code{}) {
		for _, offer := range s.offers() {
			r.Say("Also fits     %s", offer)
		}
	}
	if servers > 1 {
		r.Say("Other servers need at least %s each.", ui.Count(rec.Plan.DisksNeeded, "blank disk"))
	}
	if err := r.confirm(); err != nil {
		return err
	}
	return r.CreateCA(keys)
}

func (r *Installer) chooseFirstAddress(servers int) error {
	if servers < 1 || servers > serversMax {
		return invalid("--servers %d: want 1 to %d", servers, serversMax)
	}
	if err := r.chooseAddress(defaultAddress()); err != nil {
		return err
	}
	if servers > 1 && r.Options.Address == "" && net.ParseIP(r.Record.Address).IsLoopback() {
		return invalid("this server has no address that others can reach: name it with --address")
	}
	return nil
}

// CreateCA records the CA, the certificates and the keys that WriteFiles will write.
func (r *Installer) CreateCA(keys secrets) error {
	rec, now := r.Record, time.Now()
	ca, err := pki.NewAuthority(rec.Plan.Cluster, now)
	if err != nil {
		return err
	}
	fingerprint := wire.Fingerprint(ca.Certificate())
	rec.Authority, rec.RootAccessKey = fingerprint[:], keys.RootAccessKey
	rec.Unwritten = &credentials{Secrets: keys, Certificates: map[wire.Role]pki.Files{}}
	for _, role := range wire.Roles {
		if rec.Unwritten.Certificates[role], err = ca.Issue(role, rec.Name, now, pki.Life); err != nil {
			return err
		}
	}
	return nil
}

// FirstSecrets keeps a keyring and a root secret that the operator has put in place.
func (r *Installer) FirstSecrets() (s secrets, err error) {
	s.RootAccessKey = cmp.Or(r.Options.RootAccessKey, "ADMIN")
	if !r.Options.NoRootSecret && !ValidAccessKey.MatchString(s.RootAccessKey) { // a container has checked its own
		return s, invalid("--root-access-key: want 3 to 128 letters, digits, dots, dashes and underscores")
	}
	s.RootSecret, err = textfile.Secret(cmp.Or(r.Options.RootSecretFile, r.ConfigPath(SecretFile)))
	switch {
	case r.Options.NoRootSecret:
		s.RootSecret = ""
	case r.Options.rootSecret != "":
		s.RootSecret = r.Options.rootSecret
	case r.Options.RootSecretFile == "" && errors.Is(err, fs.ErrNotExist):
		s.RootSecret = fmt.Sprintf("%x", random(20))
	case err != nil:
		return s, invalid("root secret: %w", err)
	case len(s.RootSecret) < 8 || strings.ContainsAny(s.RootSecret, "\r\n"):
		return s, invalid("the root secret must be one line of at least 8 characters")
	case Exists(r.ConfigPath(SecretFile)) && !sameSecret(cmp.Or(r.Options.RootSecretFile, r.ConfigPath(SecretFile)), r.ConfigPath(SecretFile)):
		return s, denied("%s exists and differs from --root-secret-file: move it away", r.ConfigPath(SecretFile))
	}
	path := r.ConfigPath(KeyringFile)
	if !Exists(path) {
		s.Keyring = fmt.Appendf(nil, "sse-s3 first %s\n", base64.StdEncoding.EncodeToString(random(32)))
		return s, nil
	}
	if ring, err := keyring.Read(path); err != nil || !ring.Seals(store.SSES3) {
		return s, invalid("%s exists, but has no usable sse-s3 key: correct it or move it away", path)
	}
	s.Keyring, err = textfile.Read(path)
	return s, err
}

func random(n int) []byte {
	b := make([]byte, n)
	rand.Read(b)
	return b
}

// agreeToJoin calls checkDisks when it knows the cluster's plan.
func (r *Installer) agreeToJoin(ctx context.Context, checkDisks func() error) error {
	o, rec := r.Options, r.Record
	if o.Cluster != "" || o.Servers != 0 || o.Code != (ashlar.Code{}) || o.RootAccessKey != "" || o.RootSecretFile != "" {
		return invalid("--cluster, --servers, --code and the root key have no effect with --join: the first server has decided them")
	}
	t, err := parseToken(o.Join)
	if err != nil {
		return err
	}
	for _, name := range []string{KeyringFile, SecretFile} {
		if Exists(r.ConfigPath(name)) && !o.Recover {
			return denied("%s exists, and would be replaced by the cluster's: move it away", r.ConfigPath(name))
		}
	}
	if err := r.chooseAddress(addressTowards(t.member)); err != nil {
		return err
	}
	ask := func(call func(context.Context, string, pki.Token, client.Member) (client.Admission, error)) (client.Admission, error) {
		ctx, cancel := context.WithTimeout(ctx, joinTimeout)
		defer cancel()
		a, err := call(ctx, t.member, t.Token, r.Self())
		if ashlar.Is(err, ashlar.Unavailable) {
			return a, fmt.Errorf("%w\nCheck that ashlar-placement runs on that server and that no firewall blocks the port. Nothing was changed here", err)
		}
		if ashlar.Is(err, ashlar.Exists) && o.Recover {
			return a, denied("the cluster has a server named %s that is running, or that has another address than %s. Recover with its previous address, which `ashlar member list` shows; `ashlar setup --address` changes it afterwards", rec.Name, rec.Address)
		}
		if err == nil {
			err = json.Unmarshal(a.Plan, &rec.Plan)
		}
		return a, err
	}
	preview, err := ask(client.PreviewServer)
	if err != nil {
		return err
	}
	rec.Member, rec.Zone, rec.Authority = preview.Member, cmp.Or(o.Zone, rec.Plan.Zone), t.Authority[:]
	if rec.OwnCA() {
		rec.TLSNames = appendNew(rec.TLSNames, rec.Plan.TLSNames)
	}
	if err := checkDisks(); err != nil {
		return err
	}
	if rec.Plan.Recovering {
		r.Say("Cluster       %s, which is recovered at %s", rec.Plan.Cluster, t.member)
	} else {
		r.Say("Cluster       %s at %s, erasure code %v", rec.Plan.Cluster, t.member, rec.Plan.Large)
	}
	if err := r.confirm(); err != nil {
		return err
	}
	joined, err := ask(client.JoinServer)
	if err != nil {
		return err
	}
	rec.Member, rec.Members, rec.Unwritten = joined.Member, joined.Members, &credentials{Certificates: joined.Files}
	if err := json.Unmarshal(joined.Secrets, &rec.Unwritten.Secrets); err != nil {
		return err
	}
	rec.RootAccessKey = rec.Unwritten.Secrets.RootAccessKey
	if joined.ServersLeft > 0 && !rec.Plan.Recovering {
		r.result.Token, r.result.TokenServers = t.String(), joined.ServersLeft
	}
	return nil
}

func (r *Installer) chooseJoiningDisks(ctx context.Context) error {
	rec := r.Record
	if rec.Plan.Recovering {
		return denied("the cluster is being recovered: add --recover. The token was not used")
	}
	owned, err := r.ChooseDisks(ctx, rec.Plan.ID)
	if err != nil {
		return err
	}
	if owned > 0 {
		r.Say("This server has disks of the cluster. `ashlar setup --recover` with this token takes them back under the previous name and zone, and claims no others.")
	}
	if n := owned + len(rec.Unclaimed); n < rec.Plan.DisksNeeded {
		return denied("this server has %s, and the erasure code %v needs %d on each: add disks. The token was not used", ui.Count(n, "blank disk"), rec.Plan.Large, rec.Plan.DisksNeeded)
	}
	return nil
}

// confirm completes the proposal and asks.
func (r *Installer) confirm() error {
	rec := r.Record
	if rec.MovedFrom == rec.Address {
		rec.MovedFrom = ""
	}
	rec.Listen, rec.TLSListen = r.moved(rec.Listen), r.moved(rec.TLSListen)
	if err := r.checkPorts(); err != nil {
		return err
	}
	runs := "daemon and S3 gateway"
	if rec.Member {
		runs = "placement member, " + runs
	}
	zone := "zone " + rec.Zone
	if rec.Recovery != nil && !rec.Recovery.ZoneGiven {
		zone = "its previous zone"
	}
	r.Say("This server   %s (--name) at %s (--address) in %s: %s", rec.Name, rec.Address, zone, runs)
	if r.Options.Zone != "" && rec.Recovery == nil && rec.Plan.Servers > 1 {
		r.Say("Zones         Use three of similar size, or one. With two, the cluster may not survive the loss of a server.")
	}
	if r.server {
		r.proposeListeners(rec.Listeners)
	}
	r.proposeAccess()
	if rec.Recovery != nil {
		r.Say("The disks keep their data, and no blank disk is claimed.")
	} else if len(rec.Unclaimed) == 0 {
		r.Say("The claimed disks are kept, and there is no blank disk to add.")
	} else {
		r.Say("Ashlar will use and overwrite %s.", ui.Count(len(rec.Unclaimed), "blank disk"))
	}
	return r.Options.Confirm()
}

// Exists is also true if the path cannot be examined.
func Exists(path string) bool {
	_, err := os.Lstat(path)
	return !errors.Is(err, fs.ErrNotExist)
}

// IsEmpty is also true for a directory that is missing.
func IsEmpty(dir string) bool {
	entries, _ := os.ReadDir(dir)
	return !slices.ContainsFunc(entries, func(e fs.DirEntry) bool { return e.Name() != "lost+found" })
}

// hasState ignores the files that reserve space, because even a daemon that cannot start creates them.
func hasState(dir string) bool {
	entries, _ := os.ReadDir(dir)
	return slices.ContainsFunc(entries, func(e fs.DirEntry) bool {
		return !slices.Contains([]string{"lost+found", "ballast", "ballast-rest"}, e.Name())
	})
}

func sameSecret(a, b string) bool {
	x, errA := textfile.Secret(a)
	y, errB := textfile.Secret(b)
	return errA == nil && errB == nil && x == y
}
