package setup

// Setup changes permissions outside its own directories only after it has shown the commands and asked.

import (
	"context"
	"path/filepath"
	"slices"

	"ashlar/diskmgr"
	"ashlar/tools/internal/disks/drives"
)

// diskDirectories returns the directories that this run gives to the daemon.
func (r *run) diskDirectories() (dirs []string) {
	rec := r.record
	if r.AccessCommands == nil || rec.Done && len(rec.Unclaimed) == 0 {
		return nil
	}
	paths, _ := diskmgr.Places(rec.Patterns)
	for _, path := range paths {
		file := drives.Resolve(path)
		if diskmgr.InDirectory(file) && (exists(file) || slices.ContainsFunc(rec.Unclaimed, func(d disk) bool { return d.Path == file })) {
			dirs = append(dirs, filepath.Dir(file))
		}
	}
	return dirs
}

func (r *run) accessCommands(s service, paths ...string) (commands []string) {
	for _, path := range paths {
		if path != "" && r.AccessCommands != nil {
			commands = append(commands, r.AccessCommands(s.user, path)...)
		}
	}
	return commands
}

func (r *run) pendingAccess() []string {
	commands := r.accessCommands(daemonService, r.diskDirectories()...)
	if rec := r.record; !rec.Done {
		commands = append(commands, r.accessCommands(gatewayService, rec.TLSCertFile, rec.TLSKeyFile)...)
	}
	return commands
}

// proposeAccess adds the changes to the proposal.
func (r *run) proposeAccess() { r.showAccess(r.pendingAccess()) }

// showAccess prints the commands that this run has not shown yet, and reports whether there were any.
func (r *run) showAccess(commands []string) bool {
	before := len(r.proposedAccess)
	for _, command := range commands {
		if !slices.Contains(r.proposedAccess, command) {
			r.say("Permissions   %s", command)
			r.proposedAccess = append(r.proposedAccess, command)
		}
	}
	return len(r.proposedAccess) > before
}

func (r *run) askForAccess(commands []string) error {
	if !r.showAccess(commands) {
		return nil
	}
	return r.opt.Confirm()
}

// grantAccess asks again in a run that continues an earlier one. writeFiles opens the gateway's files.
func (r *run) grantAccess(context.Context) error {
	if err := r.askForAccess(r.pendingAccess()); err != nil {
		return err
	}
	for _, dir := range r.diskDirectories() {
		if err := r.LetDaemonPass(dir); err != nil {
			return err
		}
	}
	return nil
}
