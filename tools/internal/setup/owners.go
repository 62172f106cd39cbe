package setup

import (
	"cmp"
	"path/filepath"

	"ashlar/daemon"
	"ashlar/placement"
	"ashlar/s3gw"
	"ashlar/tools/internal/config/fileaccess"
	"ashlar/tools/settings"
)

// OwnerCommands returns those that let this server's services read their files again, after a restore that has
// not kept the owners. There are none unless root runs it on a server with the package.
func OwnerCommands() []string {
	m, err := Local()
	if err != nil {
		return nil
	}
	return m.ownerCommands(fileaccess.Lookup)
}

func (m *Machine) ownerCommands(lookup func(user string) (fileaccess.Account, error)) (commands []string) {
	var member placement.Config
	var host daemon.Config
	var gateway s3gw.Config
	configs := map[Service]any{PlacementService: &member, DaemonService: &host, GatewayService: &gateway}
	for _, s := range Services {
		account, err := lookup(s.user)
		if err != nil {
			continue
		}
		if _, err := settings.Read(m.ConfigPath(s.Name+".toml"), configs[s]); err != nil {
			continue // the service does not run here, or reports that itself
		}
		dir, secrets := m.StatePath(s.Name), []string(nil)
		switch s {
		case PlacementService:
			dir = cmp.Or(member.Dir, dir)
		case DaemonService:
			dir = cmp.Or(host.Dir, dir)
		case GatewayService:
			secrets = []string{gateway.KeyringFile, gateway.RootSecretFile}
		}
		if account.Unreadable(dir) != "" {
			commands = append(commands, account.Chown(dir))
		}
		for _, file := range secrets {
			if filepath.IsAbs(file) && Exists(file) { // a credential of systemd is no path
				commands = append(commands, account.Commands(file)...)
			}
		}
	}
	return commands
}
