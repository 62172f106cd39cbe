package setup

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"net"
	"os"
	"slices"
	"strings"
	"time"

	"ashlar"
	"ashlar/daemon"
	"ashlar/diskmgr"
	"ashlar/placement"
	"ashlar/placement/client"
	"ashlar/placement/topology"
	"ashlar/s3gw"
	"ashlar/s3gw/keyring"
	"ashlar/s3gw/store"
	"ashlar/s3gw/textfile"
	"ashlar/tools/internal/cli/ui"
	"ashlar/tools/internal/disks/drives"
	"ashlar/tools/internal/recovery"
	"ashlar/tools/settings"
)

const recoverCommands = "`ashlar setup --recover` brings back a single server, and `ashlar setup --recover --join-file -` one of a running cluster: see docs/tasks/recovery.md"

// AdviseRecovery returns the command that this server needs before its services can start, or nil.
func AdviseRecovery(configDir, stateDir string) *recovery.Advice {
	const next = "`ashlar setup --recover` with the root secret for a single server; add `--servers N` if all N servers of a cluster are lost; " +
		"`ashlar setup --recover --join-file -` if the others run"
	r := &Installer{Machine: &Machine{ConfigDir: configDir, StateDir: stateDir}}
	var err error
	r.Record, err = r.ReadRecord()
	configured := slices.ContainsFunc(Services, func(s Service) bool { return Exists(r.ConfigPath(s.Name + ".toml")) })
	switch {
	case err != nil: // only root may read it
	case r.Record == nil && !configured:
		return &recovery.Advice{Problem: "no service is configured in " + configDir + ", as after the loss of a system disk", Next: next}
	case r.Record == nil:
	case r.Record.Recovery != nil:
		return &recovery.Advice{Problem: "the recovery of this server has not finished", Next: "ashlar setup --recover"}
	case r.CheckState("") != nil:
		if _, err := r.readSaved(); err != nil { // setup rejects a server that has some of its state
			return nil
		}
		return &recovery.Advice{Problem: "this server has its configuration, but its state directories are missing", Next: "mount them if they exist; otherwise " + next}
	}
	return nil
}

// savedFiles are the services' files of a restored configuration directory. A missing one is zero.
type savedFiles struct {
	placement placement.Config
	daemon    daemon.Config
	gateway   s3gw.Config
}

func (r *Installer) readSaved() (saved savedFiles, err error) {
	for name, into := range map[string]any{"placement.toml": &saved.placement, "daemon.toml": &saved.daemon, "gateway.toml": &saved.gateway} {
		if Exists(r.ConfigPath(name)) {
			if _, err := settings.Read(r.ConfigPath(name), into); err != nil {
				return saved, invalid("%w: correct the file, or move it away", err)
			}
		}
	}
	for _, dir := range []string{r.StatePath("placement"), r.StatePath("daemon"), r.StatePath("gateway"), saved.placement.Dir, saved.daemon.Dir} {
		if hasState(dir) {
			return saved, denied("%s has state, so this server has not lost its system disk. `ashlar recover` repairs damaged metadata. To recover everything from the data disks, stop ashlar.target and move the services' directories in %s away", dir, r.StateDir)
		}
	}
	return saved, nil
}

// labelledDisks returns the Ashlar disks among those that the patterns name, or among all. A zero
// cluster stands for any, but they must belong to one.
func (r *Installer) labelledDisks(ctx context.Context, patterns []string, cluster ashlar.ClusterID) ([]diskmgr.Found, error) {
	found, err := r.devices(ctx, patterns, cluster)
	if err != nil {
		return nil, err
	}
	paths, _ := diskmgr.Places(patterns)
	found = slices.DeleteFunc(found, func(f diskmgr.Found) bool {
		return f.State != diskmgr.Ours || len(patterns) > 0 && !slices.ContainsFunc(paths, func(p string) bool { return drives.Resolve(p) == f.Device.Path })
	})
	for _, f := range found {
		if f.Label.Cluster != found[0].Label.Cluster {
			return nil, denied("%s is %s, and %s is %s: name the disks of one cluster with --disk", found[0].Device.Path, found[0].Why, f.Device.Path, f.Why)
		}
	}
	return found, nil
}

// previousName is the host name that most of the disks were claimed under.
func previousName(disks []diskmgr.Found) (name string) {
	counts := map[string]int{}
	for _, f := range disks {
		if host, _, ok := strings.Cut(f.Label.Name, "/"); ok {
			counts[host]++
		}
	}
	for _, host := range slices.Sorted(maps.Keys(counts)) {
		if counts[host] > counts[name] {
			name = host
		}
	}
	return name
}

// agreeToRecover is agree for a server whose disks have data. It claims none.
func (r *Installer) agreeToRecover(ctx context.Context) error {
	o := &r.Options
	if o.Cluster != "" || o.Code != (ashlar.Code{}) {
		return invalid("--cluster and --code have no effect with --recover: the disks have them")
	}
	saved, err := r.readSaved()
	if err != nil {
		return err
	}
	if len(o.Disks) == 0 {
		o.Disks = saved.daemon.Disks
	}
	disks, err := r.labelledDisks(ctx, o.Disks, ashlar.ClusterID{})
	if err != nil {
		return err
	}
	if len(disks) == 0 {
		return denied("this server has no disk of an Ashlar cluster: connect its disks, or name them or their directories with --disk. `ashlar disk list --all` shows the devices")
	}
	for _, f := range disks {
		r.Say("Found %s: %s.", f.Device.Path, f.Why)
	}
	o.Name, o.Zone = cmp.Or(o.Name, saved.daemon.Name, previousName(disks)), cmp.Or(o.Zone, saved.daemon.Zone)
	if err := r.newRecord(); err != nil {
		return err
	}
	rec := r.Record
	rec.Recovery = &recoveryState{ZoneGiven: o.Zone != "", Metrics: saved.placement.Metrics}
	if err := r.keepSaved(&saved.gateway); err != nil {
		return err
	}
	if o.Join != "" {
		err = r.agreeToJoin(ctx, func() error { return r.checkRejoin(disks) })
		rec.Plan.Formed = false // its disks have their data, and need no `ashlar plan`
	} else {
		err = r.agreeToRebuild(ctx, disks, &saved.gateway)
	}
	if err != nil {
		return errors.Join(err, os.RemoveAll(r.StatePath(workDir)))
	}
	return r.SaveRecord()
}

// keepSaved takes the address and the listeners from restored files.
func (r *Installer) keepSaved(gateway *s3gw.Config) error {
	o, rec := &r.Options, r.Record
	if rec.MovedFrom = r.configuredAddress(""); o.Address == "" && rec.MovedFrom != "" && isOwnAddress(rec.MovedFrom) {
		o.Address = rec.MovedFrom
	}
	rec.Console = rec.Console && gateway.Console == ""
	return r.keepListeners(gateway)
}

// ReadKeyring returns the keyring in a file, and its text.
func ReadKeyring(path string) (*keyring.Ring, []byte, error) {
	ring, err := keyring.Read(path)
	if err != nil {
		return nil, nil, err
	}
	text, err := textfile.Read(path)
	return ring, text, err
}

// checkRejoin accepts an older copy of the keyring, because the token delivers the present one.
func (r *Installer) checkRejoin(disks []diskmgr.Found) error {
	p := r.Record.Plan
	if disks[0].Label.Cluster != p.ID {
		return denied("%s is %s, and the token belongs to another cluster, %q (%v). The token was not used", disks[0].Device.Path, disks[0].Why, p.Cluster, p.ID)
	}
	if r.Options.Keyring == "" {
		return nil
	}
	ring, _, err := ReadKeyring(r.Options.Keyring)
	if err != nil {
		return invalid("--keyring: %w", err)
	}
	if len(p.Keys) > 0 && !slices.ContainsFunc(ring.Keys(), func(k keyring.Key) bool { return slices.Contains(p.Keys, k) }) {
		return denied("nothing was changed, because %s has none of the cluster's keys. Omit --keyring: the token delivers the cluster's keyring", r.Options.Keyring)
	}
	if len(p.Keys) > 0 && keyring.IsOlder(p.Keys, ring.Keys()) {
		return denied("nothing was changed, because %s is newer than the keyring in the token. Copy it to the server that printed the token, and create a new token there", r.Options.Keyring)
	}
	return nil
}

// agreeToRebuild prepares a new quorum. A single server first reads its journal, so that a wrong
// keyring or missing disks change nothing.
func (r *Installer) agreeToRebuild(ctx context.Context, disks []diskmgr.Found, gateway *s3gw.Config) error {
	o, rec := &r.Options, r.Record
	ids := map[ashlar.DiskID]bool{} // a drive may have two paths
	for _, f := range disks {
		ids[f.Label.Disk] = true
	}
	s := Shape{cmp.Or(o.Servers, 1), len(ids)}
	if err := r.chooseFirstAddress(s.Servers); err != nil {
		return err
	}
	o.RootAccessKey = cmp.Or(o.RootAccessKey, gateway.RootAccessKey)
	if o.RootSecretFile == "" && Exists(gateway.RootSecretFile) {
		o.RootSecretFile = gateway.RootSecretFile
	}
	sealed, err := recovery.FindKeys(ctx, r.configuredDisks(linkDir), disks[0].Label.Cluster.String())
	if err != nil {
		return err
	}
	path := cmp.Or(o.Keyring, gateway.KeyringFile, r.ConfigPath(KeyringFile))
	text, err := r.recoveredKeyring(ctx, path, sealed)
	if err != nil {
		return err
	}
	ring, err := keyring.Parse(text)
	if err != nil || !ring.Seals(store.SSES3) {
		return invalid("%s has no sse-s3 key: name the cluster's keyring with --keyring, or run `ashlar keyring add --keyring %[1]s`", path)
	}
	keys, err := r.FirstSecrets()
	if err != nil {
		return err
	}
	keys.Keyring = text
	rec.First, rec.Member, rec.Zone, rec.Members = true, true, cmp.Or(o.Zone, "main"), []client.Member{r.Self()}
	rec.Plan = Plan{
		Cluster: cmp.Or(disks[0].Label.ClusterName, "main"), ID: disks[0].Label.Cluster, Zone: rec.Zone, Servers: s.Servers, Members: s.members(),
		Large: s.Propose(), Small: s.Small(), Recovering: true, KeyringOffDisks: o.KeyringOffDisks || sealed != nil && !sealed.HasKeyring,
	}
	if s.Servers == 1 {
		if err := r.readJournal(ctx, ring, keys.RootSecret); err != nil {
			return err
		}
	}
	rec.Plan.DisksNeeded = s.DisksNeeded(rec.Plan.Large)
	r.Say("Cluster       %s, recovered from the disks of %s (--servers)", rec.Plan.Cluster, ui.Count(s.Servers, "server"))
	if o.RootSecretFile == "" && o.rootSecret == "" && !Exists(r.ConfigPath(SecretFile)) {
		r.Say("Root key      %s gets a new secret (--root-secret-file). Other access keys stay.", keys.RootAccessKey)
	}
	if err := r.confirm(); err != nil {
		return err
	}
	return r.CreateCA(keys)
}

func (r *Installer) readJournal(ctx context.Context, ring *keyring.Ring, secret string) error {
	r.rebuild = r.newRebuild(ring, secret, r.configuredDisks(linkDir))
	var found *topology.Map
	r.rebuild.CheckMap = func(m *topology.Map) error {
		found = m
		if len(m.Hosts) > 1 && r.Options.Servers == 0 {
			return denied("nothing was changed, because the cluster had %s. %s", ui.Count(len(m.Hosts), "server"), severalServers)
		}
		return checkStopped(m)
	}
	err := r.rebuild.Prepare(ctx)
	if rejection := recovery.Refusal(""); err != nil && found == nil && !errors.As(err, &rejection) && ctx.Err() == nil {
		return denied("%w\nNothing was changed. Was this one of several servers? %s", err, severalServers)
	} else if err != nil {
		return err
	}
	r.Record.Plan.Large, r.Record.Plan.Small = found.Settings.Large, found.Settings.Small
	return nil
}

const severalServers = "If the others run, add --join-file with a token from `ashlar setup` on one of them. If all have lost their system disks, add --servers with the number of those that have the data disks now"

// checkStopped prevents a second cluster beside one that runs.
func checkStopped(m *topology.Map) error {
	running := make(chan string, len(m.Hosts))
	for _, h := range m.Hosts {
		go func() { // ends within the time limit
			conn, err := net.DialTimeout("tcp", h.RPC, 3*time.Second)
			if err != nil {
				running <- ""
				return
			}
			conn.Close()
			running <- fmt.Sprintf("%s at %s", h.Name, h.RPC)
		}()
	}
	for range m.Hosts {
		if host := <-running; host != "" {
			return denied("no disk was changed, because the daemon of %s is running. Join its cluster with --join-file, or stop it", host)
		}
	}
	return nil
}

// checkRepeatedRecovery is for --recover on a server that has its state.
func (r *Installer) checkRepeatedRecovery() error {
	rec := r.Record
	if rec.Recovery == nil && !rec.Recovered {
		return denied("this server is set up and has its state in %s, so --recover does not apply. `ashlar recover` repairs damaged metadata, and `ashlar setup --start-over` removes the installation", r.StateDir)
	}
	if r.Options.Keyring == "" || !rec.First {
		return nil
	}
	_, given, err := ReadKeyring(r.Options.Keyring)
	if err != nil {
		return invalid("--keyring: %w", err)
	}
	used, _ := textfile.Read(r.ConfigPath(KeyringFile)) // it differs then
	if rec.Unwritten != nil {
		used = rec.Unwritten.Secrets.Keyring
	}
	switch {
	case bytes.Equal(withOwnCA(given), withOwnCA(used)), IsOlderKeyring(given, used): // the newer one was kept
		return nil
	case rec.Recovery != nil:
		return denied("the recovery began with another keyring. To use this one, first run `ashlar setup --start-over` on every server; it changes no disk")
	}
	return denied("--keyring differs from %s, which this server uses: omit it", r.ConfigPath(KeyringFile))
}

// IsOlderKeyring is false if one of the texts is no keyring.
func IsOlderKeyring(text, than []byte) bool {
	a, errA := keyring.Parse(text)
	b, errB := keyring.Parse(than)
	return errA == nil && errB == nil && keyring.IsOlder(a.Keys(), b.Keys())
}
