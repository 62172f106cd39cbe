package setup

import (
	"cmp"
	"context"
	"os/user"
	"path/filepath"
	"slices"
	"strings"

	"ashlar/daemon"
	"ashlar/internal/moments"
	"ashlar/placement"
	"ashlar/placement/wire"
	"ashlar/s3gw"
	"ashlar/tools/internal/config/fileaccess"
	"ashlar/tools/settings"
)

var tlsFiles = []string{wire.CertificateFile, wire.KeyFile, wire.AuthorityFile, wire.AuthorityKeyFile}

// stateEntries returns patterns for what a service reads in its state directory. Other entries, such as
// lost+found or a copy, may be root's alone.
func (s Service) stateEntries() []string {
	switch s {
	case PlacementService:
		return append(moments.Placement.Folders(), "placement.inventory", "alerts.json", "alerts-sent.json")
	case DaemonService:
		return append(moments.Daemon.Folders(), "daemon.inventory", "opened-*", "faults-*.json")
	}
	return nil
}

// UnreadableState returns a file of the default state directories that a service needs and an account cannot read, or "".
func (m *Machine) UnreadableState(account fileaccess.Account) (path string) {
	for _, s := range Services {
		path = cmp.Or(path, account.UnreadableAmong(m.StatePath(s.Name), s.stateEntries()...), account.UnreadableAmong(m.TLSDir(s), tlsFiles...))
	}
	return path
}

// OwnerCommands returns those that let this server's services read their files again, after a restore that has
// not kept the owners. There are none unless root runs it on a server with the package. A file that other programs
// may share gets no command, but a sentence among the choices.
func OwnerCommands(ctx context.Context) (commands, choices []string) {
	m, err := Local()
	if err != nil {
		return nil, nil
	}
	return m.ownerCommands(func(s Service) (fileaccess.Account, error) {
		account, err := fileaccess.Lookup(s.user)
		account.Groups = append(account.Groups, s.unitGroups(ctx)...)
		return account, err
	})
}

// unitGroups returns the ids of the groups that systemd adds to those of the service's user.
func (s Service) unitGroups(ctx context.Context) []string {
	out, _ := systemctl(ctx, "show", "--property=SupplementaryGroups", "--value", "ashlar-"+s.Name) // then none is known
	groups := strings.Fields(out)
	for i, name := range groups {
		if group, err := user.LookupGroup(name); err == nil { // otherwise it may be an id already
			groups[i] = group.Gid
		}
	}
	return groups
}

func (m *Machine) ownerCommands(lookup func(Service) (fileaccess.Account, error)) (commands, choices []string) {
	var member placement.Config
	var host daemon.Config
	var gateway s3gw.Config
	configs := map[Service]any{PlacementService: &member, DaemonService: &host, GatewayService: &gateway}
	for _, s := range Services {
		account, err := lookup(s)
		if err != nil {
			continue
		}
		if _, err := settings.Read(m.ConfigPath(s.Name+".toml"), configs[s]); err != nil {
			continue // the service does not run here, or reports that itself
		}
		dir, tlsDir := m.StatePath(s.Name), ""
		files := append([]string{m.ConfigPath(s.Name + ".toml")}, fileaccess.NamedIn(configs[s])...)
		switch s {
		case PlacementService:
			dir, tlsDir = cmp.Or(member.Dir, dir), member.TLSDir
		case DaemonService:
			dir, tlsDir = cmp.Or(host.Dir, dir), host.TLSDir
		case GatewayService:
			tlsDir = gateway.TLSDir
		}
		stateLost := account.UnreadableAmong(dir, s.stateEntries()...) != ""
		if stateLost {
			commands = append(commands, account.Chown(dir))
		}
		inState := isInside(tlsDir, dir)
		if !(stateLost && inState) && account.UnreadableAmong(tlsDir, tlsFiles...) != "" {
			commands = append(commands, account.Chown(tlsDir)) // the service renews its certificate there
		}
		if !inState {
			files = append(files, filepath.Dir(tlsDir))
		}
		for _, file := range files {
			if !filepath.IsAbs(file) || !Exists(file) { // a credential of systemd is no path
				continue
			}
			harm := account.CheckHarmless(file)
			if harm != nil && !isInside(file, m.ConfigDir) && !isInside(file, m.StateDir) {
				choices = appendNew(choices, []string{harm.Error()})
				continue
			}
			commands = appendNew(commands, account.Commands(file))
		}
	}
	return commands, choices
}

// isInside reports whether `chown -R` of a directory, which follows no link, reaches a path.
func isInside(path, dir string) bool {
	path, errPath := filepath.EvalSymlinks(path)
	dir, errDir := filepath.EvalSymlinks(dir)
	return errPath == nil && errDir == nil && strings.HasPrefix(path+"/", dir+"/")
}

// appendNew leaves out repeated commands, as for the common parents of files.
func appendNew(commands, more []string) []string {
	for _, command := range more {
		if !slices.Contains(commands, command) {
			commands = append(commands, command)
		}
	}
	return commands
}
