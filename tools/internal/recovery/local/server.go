package local

// What the services of systemd need before they can use restored files.

import (
	"context"
	"fmt"
	"path/filepath"
	"strings"

	"ashlar/daemon"
	"ashlar/tools/internal/disks/drives"
	"ashlar/tools/internal/recovery"
	"ashlar/tools/internal/setup"
)

const restartServices = "systemctl restart ashlar-placement ashlar-daemon ashlar-gateway --no-block"

// prepareServer returns nil if the services can use this server's files without a restart.
func (r *Recovery) prepareServer(ctx context.Context) error {
	commands, choices := setup.OwnerCommands(ctx)
	if len(commands)+len(choices) > 0 {
		steps := append(choices, strings.Join(append(commands, restartServices), " && "), "`"+r.Command+"`")
		return &recovery.Advice{
			Problem: "the services cannot read their files, as after a restore that has not kept the owners",
			Next:    strings.Join(steps, "; then "),
		}
	}
	var host daemon.Config
	if err := readIfThere("daemon", &host); err != nil {
		return err
	}
	if _, _, err := drives.Places(host.Disks); err != nil { // the next steps look at each disk
		return err
	}
	if err := r.returnToArchive(); err != nil {
		return err
	}
	return r.openAndAdvise(ctx, drives.ClosedFiles(ctx, host.Disks), drives.OpenSandbox)
}

// openAndAdvise opens the directories of disk files, and asks for a restart if this or an earlier step has changed something.
func (r *Recovery) openAndAdvise(ctx context.Context, files []string, open func(context.Context, string) (bool, error)) error {
	problem := "the daemon has access to its directories now, and has to restart to use them"
	if r.Changed {
		problem = returnedToBackup
	}
	if err := r.openDirectories(ctx, files, open); err != nil || !r.Changed {
		return err
	}
	return &recovery.Advice{
		Problem: problem,
		Next:    restartServices + "; then `" + r.Command + "` on every other restored server, and here again",
	}
}

// openDirectories lets the daemon write to disk files. It counts as a change that needs a restart whatever open
// reports, because a running daemon has already failed to use them.
func (r *Recovery) openDirectories(ctx context.Context, files []string, open func(context.Context, string) (bool, error)) error {
	for _, file := range files {
		dir := filepath.Dir(file)
		step := recovery.Step{
			Problem: fmt.Sprintf("The daemon cannot write to %s: its systemd drop-in or its permissions were not restored.", dir),
			Action:  fmt.Sprintf("Give the daemon access to %s.", dir),
		}
		if err := r.Approve(step); err != nil {
			return err
		}
		if r.DryRun {
			continue
		}
		if _, err := open(ctx, file); err != nil {
			return err
		}
		r.Changed = true
	}
	if r.DryRun && len(files) > 0 {
		return recovery.ErrDryRun
	}
	return nil
}
