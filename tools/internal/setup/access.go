package setup

import (
	"context"
	"path/filepath"
	"slices"

	"ashlar/diskmgr"
	"ashlar/tools/internal/disks/drives"
)

// diskDirectories returns the directories that this run gives to the daemon.
func (r *Installer) diskDirectories() (dirs []string) {
	rec := r.Record
	if r.AccessCommands == nil || rec.Done && len(rec.Unclaimed) == 0 {
		return nil
	}
	paths, _ := diskmgr.Places(rec.Patterns)
	for _, path := range paths {
		file := drives.Resolve(path)
		if diskmgr.InDirectory(file) && (Exists(file) || slices.ContainsFunc(rec.Unclaimed, func(d Disk) bool { return d.Path == file })) {
			dirs = append(dirs, filepath.Dir(file))
		}
	}
	return dirs
}

func (r *Installer) accessCommands(s Service, paths ...string) (commands []string) {
	for _, path := range paths {
		if path != "" && r.AccessCommands != nil {
			commands = append(commands, r.AccessCommands(s.user, path)...)
		}
	}
	return commands
}

func (r *Installer) pendingAccess() []string {
	commands := r.accessCommands(DaemonService, r.diskDirectories()...)
	if rec := r.Record; !rec.Done {
		commands = append(commands, r.accessCommands(GatewayService, rec.TLSCertFile, rec.TLSKeyFile)...)
	}
	return commands
}

// proposeAccess adds the changes to the proposal.
func (r *Installer) proposeAccess() { r.showAccess(r.pendingAccess()) }

// showAccess prints the commands that this run has not shown yet, and reports whether there were any.
func (r *Installer) showAccess(commands []string) bool {
	before := len(r.proposedAccess)
	for _, command := range commands {
		if !slices.Contains(r.proposedAccess, command) {
			r.Say("Permissions   %s", command)
			r.proposedAccess = append(r.proposedAccess, command)
		}
	}
	return len(r.proposedAccess) > before
}

func (r *Installer) askForAccess(commands []string) error {
	if !r.showAccess(commands) {
		return nil
	}
	return r.Options.Confirm()
}

// grantAccess asks again in a run that continues an earlier one. WriteFiles opens the gateway's files.
func (r *Installer) grantAccess(context.Context) error {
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
