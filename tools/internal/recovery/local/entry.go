package local

// What `ashlar recover` does before the placement quorum can be asked.

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"ashlar/daemon"
	"ashlar/internal/moments"
	"ashlar/placement"
	"ashlar/placement/health"
	"ashlar/s3gw/keyring"
	"ashlar/tools/internal/cli/connect"
	"ashlar/tools/internal/cli/exit"
	"ashlar/tools/internal/container"
	"ashlar/tools/internal/recovery"
	"ashlar/tools/internal/setup"
)

const (
	stateDir     = "/var/lib/ashlar"
	dailyBackups = stateDir + "/backup/*.bak"
)

const returnedToBackup = "the files are those of the backup now, and the services have to start with them"

// CheckPaths rejects a mistyped flag before anything is changed.
func (r *Recovery) CheckPaths() error {
	for _, path := range r.Backups {
		if _, err := os.Stat(path); err != nil {
			return exit.Errorf(exit.Usage, "--backup: %w: name a file that `ashlar backup create` has written", err)
		}
	}
	for _, dir := range r.StateDirs {
		if _, err := os.ReadDir(dir); err != nil {
			return exit.Errorf(exit.Usage, "--state-dir: %w: name the dir of a daemon.toml or placement.toml", err)
		}
	}
	return nil
}

// OfServer recovers this server's cluster, or the one that Target names.
func (r *Recovery) OfServer(ctx context.Context) (*recovery.Report, error) {
	if len(r.StateDirs) > 0 {
		return r.ofStateDirs(ctx)
	}
	if r.Target.IsDev() {
		hosts, _ := filepath.Glob(filepath.Join(r.Target.Dir, "hosts/*/state")) // the services name any that is missed
		members, _ := filepath.Glob(filepath.Join(r.Target.Dir, "placement/*"))
		if err := r.returnDirs(append(hosts, members...)); err != nil {
			return nil, err
		}
	}
	if r.Target.IsDev() || len(r.Target.Members) > 0 {
		return r.ofCluster(ctx)
	}
	if advice := setup.AdviseRecovery(connect.ConfigDir, stateDir); advice != nil {
		return nil, advice
	}
	if err := r.prepareServer(ctx); err != nil {
		return nil, err
	}
	return r.ofCluster(ctx)
}

func (r *Recovery) ofCluster(ctx context.Context) (*recovery.Report, error) {
	if len(r.Backups) == 0 && !r.Target.IsDev() {
		r.Backups, _ = filepath.Glob(dailyBackups) // the pattern is valid
	}
	report, err := r.Shards(ctx, nil)
	if errors.Is(err, recovery.ErrNoLeader) {
		st, err := r.Target.Status(ctx)
		return nil, r.adviseOnQuorum(st, err)
	}
	if err == nil {
		r.markCopiesChecked(report.Outcome)
	}
	return report, err
}

// adviseOnQuorum takes the status of a quorum without a leader, or the error of asking for it.
func (r *Recovery) adviseOnQuorum(st health.Status, silent error) *recovery.Advice {
	const orPromote = "; if this site is lost and has a standby, `ashlar site promote --accept-missing-writes` there"
	advice := &recovery.Advice{
		Problem: "the placement quorum has no leader",
		Next: "systemctl start ashlar-placement on the offline members, then `" + r.Command + "`" +
			"; if most of their directories are lost, stop ashlar-placement on all, and run `ashlar recover quorum` on one that has its directory" +
			"; if all directories are lost or damaged, rename etcd in them, and remove join-only from placement.toml before the start",
	}
	if silent != nil {
		cause, _, _ := strings.Cut(silent.Error(), "\n")
		advice.Problem = "no placement member responds: " + cause
	}
	// Members that have compared their directories know which one must continue.
	if i := slices.IndexFunc(st.Codes, func(c health.Code) bool { return strings.Contains(c.Next, "`ashlar recover quorum`") }); i >= 0 {
		advice.Next = st.Codes[i].Next
	}
	if r.InContainer && len(r.Target.Members) == 0 {
		advice.Next = "start all containers, and read their logs; then `" + r.Command + "`"
	}
	if silent != nil && len(r.Target.Members) > 0 && len(r.StateDirs) == 0 {
		advice.Next = "if a backup was restored over the services' directories, name each with --state-dir; otherwise " + advice.Next
	}
	advice.Next += orPromote
	return advice
}

// returnToArchive sets the files aside that an archive was unpacked over. No service starts on such a mixture.
func (r *Recovery) returnToArchive() error {
	var host daemon.Config
	var member placement.Config
	if err := errors.Join(readIfThere("daemon", &host), readIfThere("placement", &member)); err != nil {
		return err
	}
	return r.returnConfigured(host, member)
}

// returnConfigured is returnToArchive for a configuration that was read already.
func (r *Recovery) returnConfigured(host daemon.Config, member placement.Config) error {
	r.onDevices = onlyDevices(host.Disks)
	return r.returnDirs(slices.DeleteFunc([]string{host.Dir, member.Dir}, func(dir string) bool { return dir == "" }))
}

// ofStateDirs is OfServer for services whose configuration is not in /etc/ashlar.
func (r *Recovery) ofStateDirs(ctx context.Context) (*recovery.Report, error) {
	if err := r.returnDirs(r.StateDirs); err != nil {
		return nil, err
	}
	command := r.Command
	namesCluster := len(r.Target.Members) > 0 || r.Target.IsDev()
	if !namesCluster {
		command += " --placement ADDRESSES"
	}
	next := "start the services; then `" + command + "`"
	switch {
	case r.Changed:
		return nil, &recovery.Advice{Problem: returnedToBackup, Next: next}
	case !namesCluster:
		return nil, &recovery.Advice{Problem: "no backup was restored over a --state-dir, and the objects were not checked", Next: next}
	}
	return r.ofCluster(ctx)
}

func (r *Recovery) returnDirs(dirs []string) error {
	mixtures, err := moments.Find(dirs...)
	if err != nil {
		return err
	}
	if err := r.findCopies(dirs, mixtures); err != nil {
		return err
	}
	for _, m := range mixtures {
		r.Problem(m.String())
	}
	for _, m := range mixtures {
		if r.DryRun {
			return r.Preview(recovery.Step{Problem: m.String(), Action: "Set the files aside that do not belong to the backup."})
		}
		kept, err := m.Return()
		if err != nil {
			return err
		}
		r.Changed = true
		fmt.Fprintf(r.Out, "The files that do not belong to the backup are kept in %s.\n", kept)
	}
	return nil
}

// OfContainer recovers the store of a container, whether that runs or not.
func (r *Recovery) OfContainer(ctx context.Context, c *container.Container) (report *recovery.Report, err error) {
	c.Out = r.Out
	running, err := c.Running()
	if err != nil {
		return nil, err
	}
	if running != nil {
		return r.inRunning(ctx, running)
	}
	steps := container.RecoverSteps{KeyringFile: r.KeyringFile, Problem: r.Problem, CheckFiles: r.returnConfigured}
	steps.Rebuild = func(ctx context.Context, startDaemon func() error) (err error) {
		r.startDaemon, r.OwnsHosts, r.Stopped = startDaemon, true, true
		report, err = r.ofCluster(ctx)
		return err
	}
	if r.DryRun {
		steps.Preview = r.previewFromDisks
	}
	if err := c.Recover(ctx, steps); err != nil {
		return nil, err
	}
	report.Next = nextWhenStopped(report)
	return report, nil
}

// nextWhenStopped puts the start of a container before the steps that need a running store.
func nextWhenStopped(report *recovery.Report) string {
	const start = "start the container as usual"
	ended := report.Outcome == recovery.Intact || report.Outcome == recovery.Recovered
	switch {
	case ended && report.Next == nextDefault:
		return start
	case ended, report.RequestsFail, report.Outcome == recovery.ObjectsUnreadable:
		return start + "; " + report.Next
	}
	return report.Next
}

// inRunning gives the running containers a placement quorum, and then recovers their cluster.
func (r *Recovery) inRunning(ctx context.Context, running *container.Running) (*recovery.Report, error) {
	if err := r.returnToArchive(); err != nil {
		return nil, err
	}
	if r.Changed && running.HasPeers() {
		return nil, &recovery.Advice{
			Problem: "this container starts with the files of the backup now, but the others may still wait",
			Next:    "`" + r.Command + "` in every other restored container, and here again",
		}
	}
	if r.DryRun {
		step, err := running.PlanRecovery(ctx)
		if err != nil {
			return nil, err
		}
		if step.Action != "" {
			return nil, r.Preview(step)
		}
		return r.ofCluster(ctx)
	}
	err := running.Recover(ctx, func(step recovery.Step) error {
		err := r.Approve(step)
		r.Changed = r.Changed || err == nil
		return err
	})
	if err != nil {
		return nil, err
	}
	return r.ofCluster(ctx)
}

// previewFromDisks is the dry run of a volume without a quorum.
func (r *Recovery) previewFromDisks(ctx context.Context, disks []string, ring []byte) error {
	r.Devices, r.WorkDir = disks, cmp.Or(r.WorkDir, WorkDirDefault)
	err := r.readKeyring(filepath.Join(connect.ConfigDir, "keyring"))
	if err == nil && ring != nil {
		r.Keyring, err = keyring.Parse(ring)
	}
	if err != nil {
		return err
	}
	return r.Prepare(ctx)
}
