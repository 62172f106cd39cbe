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
	"ashlar/tools/internal/connect"
	"ashlar/tools/internal/exit"
	"ashlar/tools/internal/recovery"
	"ashlar/tools/internal/setup"
)

const dailyBackups = "/var/lib/ashlar/backup/*.bak"

// OfServer recovers this server's cluster, or the one that Target names.
func (r *Recovery) OfServer(ctx context.Context) (*recovery.Report, error) {
	if len(r.StateDirs) > 0 {
		return nil, r.returnStateDirs()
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
	if advice := setup.AdviseRecovery(connect.ConfigDir); advice != nil {
		return nil, advice
	}
	if err := r.returnToArchive(); err != nil {
		return nil, err
	}
	if r.returned {
		return nil, &recovery.Advice{
			Problem: "the files are those of the archive now, and the services have to start with them",
			Next:    "systemctl restart ashlar-placement ashlar-daemon ashlar-gateway --no-block; then `" + r.Command + "` on every other restored server, and here again",
		}
	}
	return r.ofCluster(ctx)
}

func (r *Recovery) ofCluster(ctx context.Context) (*recovery.Report, error) {
	for _, path := range r.Backups {
		if _, err := os.Stat(path); err != nil {
			return nil, exit.Errorf(exit.Usage, "--backup: %w", err)
		}
	}
	if len(r.Backups) == 0 && !r.Target.IsDev() {
		r.Backups, _ = filepath.Glob(dailyBackups) // the pattern is valid
	}
	report, err := r.Shards(ctx, nil)
	if errors.Is(err, recovery.ErrNoLeader) {
		st, err := r.Target.Status(ctx)
		return nil, adviseOnQuorum(st, err, r.Command)
	}
	if err == nil && r.returned {
		report.Changed = true
		if report.Outcome == recovery.Intact {
			report.Outcome = recovery.Recovered
		}
	}
	return report, err
}

// adviseOnQuorum takes the status of a quorum without a leader, or the error of asking for it.
func adviseOnQuorum(st health.Status, silent error, command string) *recovery.Advice {
	const orPromote = "; if this site is lost and has a standby, `ashlar site promote --force` there"
	advice := &recovery.Advice{
		Problem: "the placement quorum has no leader",
		Next: "systemctl start ashlar-placement on the offline members, then `" + command + "`" +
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
	return r.returnDirs(slices.DeleteFunc([]string{host.Dir, member.Dir}, func(dir string) bool { return dir == "" }))
}

// returnStateDirs does so for services whose configuration is elsewhere, and returns the next step.
func (r *Recovery) returnStateDirs() error {
	if err := r.returnDirs(r.StateDirs); err != nil {
		return err
	}
	advice := &recovery.Advice{
		Problem: "no --state-dir has files of two moments",
		Next:    "start the services, and run the command without --state-dir",
	}
	if r.returned {
		advice.Problem = "the files are those of the archive now"
	}
	return advice
}

func (r *Recovery) returnDirs(dirs []string) error {
	mixtures, err := moments.Find(dirs...)
	if err != nil {
		return err
	}
	if slices.ContainsFunc(dirs, moments.Daemon.CopiedInUse) {
		r.Copied = true
		r.Problem("These files were copied while the store ran, so changes from the time of the copy may be missing.")
	}
	for _, m := range mixtures {
		r.Problem(m.String())
	}
	for _, m := range mixtures {
		if r.DryRun {
			return r.Preview(recovery.Step{Problem: m.String(), Action: "Set the files aside that do not belong to the archive."})
		}
		kept, err := m.Return()
		if err != nil {
			return err
		}
		r.returned = true
		fmt.Fprintf(r.Out, "The files that do not belong to the archive are kept in %s.\n", kept)
	}
	return nil
}

// OfContainer recovers the store of a container, whether that runs or not.
func (r *Recovery) OfContainer(ctx context.Context, c *setup.Container) (report *recovery.Report, err error) {
	c.Out = r.Out
	rebuild := func(ctx context.Context) (err error) {
		report, err = r.ofCluster(ctx)
		return err
	}
	running, err := c.Running()
	if err != nil {
		return nil, err
	}
	if running != nil {
		err = r.inRunning(ctx, running, rebuild)
		if err == nil && report == nil { // the metadata serves, but the objects may not
			err = rebuild(ctx)
		}
		return report, err
	}
	steps := setup.RecoverSteps{KeyringFile: r.KeyringFile, Problem: r.Problem, CheckFiles: r.returnToArchive}
	steps.Rebuild = func(ctx context.Context, startDaemon func() error) error {
		r.startDaemon, r.OwnsHosts = startDaemon, true
		return rebuild(ctx)
	}
	if r.DryRun {
		steps.Preview = r.previewFromDisks
	}
	if err := c.Recover(ctx, steps); err != nil {
		return nil, err
	}
	switch report.Outcome {
	case recovery.Intact, recovery.Recovered:
		report.Next = "start the container as usual"
	case recovery.ObjectsUnreadable:
		report.Next = "start the container as usual; " + report.Next
	}
	return report, nil
}

func (r *Recovery) inRunning(ctx context.Context, running *setup.Running, rebuild func(context.Context) error) error {
	if err := r.returnToArchive(); err != nil {
		return err
	}
	if r.returned && running.HasPeers() {
		return &recovery.Advice{
			Problem: "this container starts with the files of the archive now, but the others may still wait",
			Next:    "`" + r.Command + "` in every other restored container, and here again",
		}
	}
	if !r.DryRun {
		return running.Recover(ctx, r.AcceptDataLoss, rebuild)
	}
	step, err := running.PlanRecovery(ctx)
	if err != nil || step.Action == "" {
		return err
	}
	return r.Preview(step)
}

// previewFromDisks is the dry run of a volume without a quorum.
func (r *Recovery) previewFromDisks(ctx context.Context, disks []string) error {
	r.Devices, r.WorkDir = disks, cmp.Or(r.WorkDir, WorkDirDefault)
	if err := r.readKeyring(filepath.Join(connect.ConfigDir, "keyring")); err != nil {
		return err
	}
	return r.Prepare(ctx)
}
