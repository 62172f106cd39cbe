package container

import (
	"bytes"
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"strings"

	"github.com/pelletier/go-toml/v2"

	"ashlar/internal/secrets"
	"ashlar/tools/internal/setup"
	"ashlar/tools/settings"
)

// The listeners of ASHLAR_METRICS.
const (
	placementMetrics = ":7103"
	daemonMetrics    = ":7203"
	gatewayMetrics   = ":9100"
)

type tomlKeys = map[string]any

func anyAddress(port int) string { return fmt.Sprint(":", port) }

func configVariable(s setup.Service) string { return "ASHLAR_" + strings.ToUpper(s.Name) + "_CONFIG" }

// keysOf returns the keys that setup writes for a service, with changes.
func (c *container) keysOf(s setup.Service, changes tomlKeys) (tomlKeys, error) {
	keys := tomlKeys{}
	text, err := c.RenderConfig(s)
	if err == nil {
		err = toml.Unmarshal(text, &keys)
	}
	maps.Copy(keys, changes)
	return keys, err
}

// writeConfig replaces the file of a service, unless that would discard an edit. The environment
// may add keys and override defaults. Written is the file's SHA-256 in the record.
func (c *container) writeConfig(s setup.Service, fixed, defaults tomlKeys, written *[]byte) error {
	path, variable := c.ConfigPath(s.Name+".toml"), configVariable(s)
	keys, err := c.keysOf(s, fixed)
	if err != nil {
		return err
	}
	maps.Copy(keys, defaults)
	for key, value := range c.env.config[s] {
		if keys[key] != nil && defaults[key] == nil {
			return invalid("%s: remove %s, which the container sets", variable, key)
		}
		keys[key] = value
	}
	text, err := toml.Marshal(keys)
	if err != nil {
		return err
	}
	text = fmt.Appendf(nil, "# Written at every start of the container. Put changes into %s.\n%s", variable, text)
	old, err := secrets.ReadFile(path)
	if sum := sha256.Sum256(old); err == nil && *written != nil && !bytes.Equal(sum[:], *written) && !bytes.Equal(old, text) {
		return denied("%s was edited: put the changes into %s, and delete the file", path, variable)
	} else if err != nil && !errors.Is(err, fs.ErrNotExist) && !lacksKey(err) {
		return err
	}
	switch {
	case keys["accounts"] == nil && keys["notify"] == nil: // only those have secrets in the file itself, such as a token in a URL
		err = setup.WriteIfChanged(path, text)
	case bytes.Equal(old, text):
		err = reseal(path)
	default:
		err = writeSealed(path, text)
	}
	if err != nil {
		return err
	}
	if sum := sha256.Sum256(text); !bytes.Equal(sum[:], *written) {
		*written = sum[:]
		if err := c.SaveRecord(); err != nil {
			return err
		}
	}
	if _, _, err := settings.Check(path); err != nil {
		return invalid("%w\nThat file has the settings of %s", err, variable)
	}
	return nil
}

func (c *container) writeGateway() error {
	// Docker kills a container ten seconds after SIGTERM.
	defaults := tomlKeys{"listen": c.Record.Listen, "shutdown-delay": "0s", "shutdown-grace": "5s"}
	if c.env.cluster != nil { // balancers need time to send clients elsewhere
		defaults["shutdown-delay"], defaults["shutdown-grace"] = "5s", "20s"
	}
	if c.env.metrics {
		defaults["metrics-listen"] = gatewayMetrics
	}
	if c.env.minio != nil {
		maps.Copy(defaults, c.env.minio.Gateway)
	}
	fixed := tomlKeys{"root-secret-file": secrets.InMemory + rootSecretName}
	if c.env.supplied.Current != nil {
		fixed["recovery-secret-file"] = secrets.InMemory + recoverySecretName
	}
	if err := c.writeConfig(setup.GatewayService, fixed, defaults, &c.Record.Container.Gateway); err != nil {
		return err
	}
	_, err := settings.Read(c.ConfigPath("gateway.toml"), &c.gateway)
	if err == nil && c.gateway.Listen == "" {
		return invalid("ASHLAR_GATEWAY_CONFIG: the health check needs listen. \"127.0.0.1:9000\" keeps HTTP inside the container")
	}
	return err
}

// writeDaemon leaves the file to the operator until the environment has something to add.
func (c *container) writeDaemon() error {
	fixed, defaults, state := tomlKeys{}, tomlKeys{}, c.Record.Container
	if cluster := c.env.cluster; cluster != nil {
		fixed = tomlKeys{"advertise": c.Record.Address, "listen": anyAddress(c.Ports.Data), "listen-rpc": anyAddress(c.Ports.Daemon), "rack": cluster.rack}
		if cluster.rack != "" {
			fixed["machine"] = cluster.rack
		}
	}
	if c.env.metrics {
		defaults["metrics"] = daemonMetrics
	}
	if state.Daemon == nil && len(fixed)+len(defaults)+len(c.env.config[setup.DaemonService]) == 0 {
		return nil
	}
	if state.Daemon == nil && c.Record.Done {
		if err := c.SetAside(c.ConfigPath("daemon.toml"), nil); err != nil {
			return err
		}
	}
	return c.writeConfig(setup.DaemonService, fixed, defaults, &state.Daemon)
}

// followMemberMetrics edits the placement.toml of a single container.
func (c *container) followMemberMetrics() error {
	text, err := os.ReadFile(c.ConfigPath("placement.toml"))
	if err != nil || c.env.metrics == bytes.Contains(text, fmt.Appendf(nil, "metrics = %q # ASHLAR_METRICS", placementMetrics)) {
		return err
	}
	value := `""`
	if c.env.metrics {
		value = fmt.Sprintf("%q # ASHLAR_METRICS", placementMetrics)
	}
	return c.EditConfig(setup.PlacementService, func(text []byte) []byte { return setup.SetValue(text, "metrics", value) })
}

// writeMember writes the placement.toml of a container in a cluster.
func (c *container) writeMember(newCluster bool) error {
	keys, err := c.keysOf(setup.PlacementService, tomlKeys{
		"join-only": !newCluster, "listen-peer": anyAddress(firstPeerPort + c.env.cluster.index), "listen-rpc": anyAddress(c.Ports.Placement),
	})
	if err != nil {
		return err
	}
	if c.env.metrics {
		keys["metrics"] = placementMetrics
	}
	if hosts := c.Record.Container.RestoredHosts; hosts > 0 { // a restore waits for them
		keys["new-cluster"].(tomlKeys)["expect-hosts"] = hosts
	}
	text, err := toml.Marshal(keys)
	if err != nil {
		return err
	}
	return setup.WriteIfChanged(c.ConfigPath("placement.toml"), append([]byte("# Written at every start of the container.\n"), text...))
}
