package container

// A recovery writes daemon.toml or placement.toml again if it is missing or has lost its end. Any other fault in
// them may be an operator's typo, and is an error. Neither says anything about the services' state.

import (
	"bytes"
	"context"
	"errors"
	"io/fs"
	"slices"

	"github.com/pelletier/go-toml/v2"

	"ashlar/daemon"
	"ashlar/placement"
	"ashlar/s3gw/textfile"
	"ashlar/tools/internal/setup"
	"ashlar/tools/settings"
)

// readConfigs returns the services whose file is lost. Those get the usual directory, if that exists.
func (c *container) readConfigs() (host daemon.Config, member placement.Config, lost []setup.Service, err error) {
	standIn := func(s setup.Service) (dir string) {
		lost = append(lost, s)
		if setup.Exists(c.StatePath(s.Name)) {
			dir = c.StatePath(s.Name)
		}
		return dir
	}
	hostLost, hostErr := readUnlessLost(c.ConfigPath("daemon.toml"), &host, "name", "zone", "dir", "tls-dir", "placement", "disks")
	if hostLost {
		host = daemon.Config{Dir: standIn(setup.DaemonService), Disks: c.diskPatterns()}
	}
	memberLost, memberErr := readUnlessLost(c.ConfigPath("placement.toml"), &member, "name", "dir", "tls-dir", "peers", "rpc")
	if memberLost {
		member = placement.Config{Dir: standIn(setup.PlacementService)}
	}
	if err = errors.Join(hostErr, memberErr); err != nil {
		err = invalid("%w\nCorrect that file. If you delete it instead, the recovery writes it again", err)
	}
	return host, member, lost, err
}

// readUnlessLost takes a file for cut off if its complete lines are correct, but lack a key that is needed.
func readUnlessLost[T any](path string, config *T, needed ...string) (lost bool, err error) {
	text, err := textfile.Read(path)
	if errors.Is(err, fs.ErrNotExist) {
		return true, nil
	} else if err != nil {
		return false, err
	}
	lacksNeededKey := func(text []byte) bool {
		keys := tomlKeys{}
		return toml.NewDecoder(bytes.NewReader(text)).DisallowUnknownFields().Decode(new(T)) == nil && toml.Unmarshal(text, &keys) == nil &&
			slices.ContainsFunc(needed, func(key string) bool { return keys[key] == nil })
	}
	_, err = settings.Read(path, config)
	if lacksNeededKey(text) || err != nil && lacksNeededKey(text[:bytes.LastIndexByte(text, '\n')+1]) {
		return true, nil
	}
	return false, err
}

// rewriteConfig returns the step that writes a service's file from the record, and keeps what is left of it.
func (c *container) rewriteConfig(s setup.Service) func(context.Context) error {
	return func(context.Context) error {
		path := c.ConfigPath(s.Name + ".toml")
		text, err := c.RenderConfig(s)
		if err != nil {
			return err
		}
		if s == setup.PlacementService && c.hasMember() {
			text = setup.SetValue(text, "join-only", "true")
		}
		if err := c.SetAside(path, text); err != nil {
			return err
		}
		if s == setup.DaemonService && c.Record.Container.Daemon != nil { // configure writes it, with the environment's keys
			return nil
		}
		return setup.WriteIfChanged(path, text)
	}
}
