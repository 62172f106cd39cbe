package placement

import (
	"cmp"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"net"
	"net/http"
	"slices"
	"strings"
	"time"

	"ashlar"
	"ashlar/placement/topology"
	"ashlar/placement/wire"
)

// Config is one member of the placement quorum. All members of a cluster have
// the same Cluster, Peers, RPC and New.
type Config struct {
	// Name of this member; a key of Peers and RPC.
	Name string `toml:"name"`
	// Dir holds the member's log and state. It is made if it is missing.
	Dir string `toml:"dir"`
	// Cluster is the cluster's name, for people.
	Cluster string `toml:"cluster"`
	// ListenPeer is the host:port for the other members' raft traffic; empty
	// means that of Peers[Name].
	ListenPeer string `toml:"listen-peer"`
	// ListenRPC is the host:port for heartbeats, watches and status; empty means RPC[Name].
	ListenRPC string `toml:"listen-rpc"`
	// Peers maps the members' names to the URLs under which they reach one
	// another, for example http://10.0.0.1:7101. They are kept in Dir: a member
	// restarts on its Dir with the same ones.
	Peers map[string]string `toml:"peers"`
	// RPC maps the members' names to the host:port of their gRPC listeners.
	RPC map[string]string `toml:"rpc"`
	// JoinOnly keeps a member without state from forming a new quorum: Peers may lack members
	// that were added later.
	JoinOnly bool `toml:"join-only,omitempty"`
	// Metrics is the address of /metrics, in the form of Prometheus, and /healthz, for
	// whoever can reach it, for example 127.0.0.1:7103. Empty: none.
	Metrics string `toml:"metrics,omitempty"`
	// TLSDir has the member's certificate, its key and those of the cluster's authority;
	// see package wire. Empty: everything is in the clear. TLSMode is require, which is
	// taken if it is empty, or prefer.
	TLSDir  string `toml:"tls-dir,omitempty"`
	TLSMode string `toml:"tls-mode,omitempty"`
	// New is used once, when the cluster's first map is made.
	New NewCluster `toml:"new-cluster"`

	// Version of the build, for metrics and the cluster's status.
	Version string `toml:"-"`
	// InContainer words the remedies of the status for containers.
	InContainer bool `toml:"-"`
	// Log receives the member's own messages and those of its engine; nil discards them.
	Log *slog.Logger `toml:"-"`
	// RPCListener is used instead of ListenRPC if it is not nil; the member closes it.
	RPCListener net.Listener `toml:"-"`
	// SharePorts lets the member listen on ports that HoldPort holds. Any process
	// of the same user could then listen on them too: not for servers.
	SharePorts bool `toml:"-"`
	// Keyring reads the server's keyring, which seals the settings of alerts. It may be nil.
	Keyring func() ([]byte, error) `toml:"-" json:"-"`
	// AlertTransport replaces the network for the webhooks of alerts, in a simulation.
	AlertTransport http.RoundTripper `toml:"-"`
	// Fatal, if set, must end the process. It is called when the running engine cannot continue. Without it,
	// the member logs the error and exits.
	Fatal func(error) `toml:"-" json:"-"` // encoding/json rejects a function, even a nil one
	// PortionWork is that of state.Config, for a simulation.
	PortionWork int `toml:"-"`

	identity *wire.Identity // of TLSDir; nil: in the clear
	// groupsFollow is up to how many groups follow the disks, 0 if their number is configured.
	groupsFollow int
	// defaultSmallMax says that small-max-bytes is not configured.
	defaultSmallMax bool

	alone bool // the engine drops all other members; see ContinueAlone
	// The member has run in this process before, and the quorum has rejected it then; see startAgain.
	again, wasRemoved bool

	quota    int64 // for tests; zero: engineBytesMax
	wholeMax int   // for tests; zero: wholeBytesMax

	joinedWithin time.Duration // for tests; zero: the constant
}

// storeBytesMax is the size of the store's file at which the engine refuses writes.
func (c *Config) storeBytesMax() int64 { return cmp.Or(c.quota, engineBytesMax) }

// NewCluster holds the settings of a cluster that is made. A zero field means
// its default.
type NewCluster struct {
	Large      ashlar.Code `toml:"large"`           // 8+4
	Small      ashlar.Code `toml:"small"`           // 1+2
	SmallMax   uint32      `toml:"small-max-bytes"` // 1 MiB; 128 KiB on SSDs
	StripeSize uint32      `toml:"stripe-bytes"`    // 16 MiB
	// Groups is a power of two. By default it follows the number of disks, from 4096.
	Groups int `toml:"groups"`
	// Shards is the number of metadata shards of the cluster, 16 by default.
	Shards int `toml:"shards"`
	// BucketShards is the number of them that a new bucket is spread over: 4 by default, or 1 if
	// ExpectHosts is 1.
	BucketShards int `toml:"bucket-shards"`
	// The cluster is formed when this many hosts and disks are there (3, and
	// as many disks as the wider code has pieces).
	ExpectHosts int `toml:"expect-hosts"`
	ExpectDisks int `toml:"expect-disks"`
	// DownAfter is 3 s, OutAfter 10 min by default.
	DownAfter Duration `toml:"down-after"`
	OutAfter  Duration `toml:"out-after"`
}

// Duration is a time.Duration that is written "3s" in a configuration file.
type Duration time.Duration

// UnmarshalText reads what time.ParseDuration reads.
func (d *Duration) UnmarshalText(b []byte) error {
	v, err := time.ParseDuration(string(b))
	*d = Duration(v)
	return err
}

// MarshalText prints the duration as time.Duration does.
func (d Duration) MarshalText() ([]byte, error) { return []byte(time.Duration(d).String()), nil }

// Bounds of a configuration.
const (
	membersMax = 9
	shardsMax  = topology.ShardsMax
	groupsMax  = 1 << 20
)

func (c NewCluster) withDefaults() NewCluster {
	c.Large = cmp.Or(c.Large, ashlar.Code{K: 8, M: 4})
	c.Small = cmp.Or(c.Small, ashlar.Code{K: 1, M: 2})
	c.SmallMax = cmp.Or(c.SmallMax, ashlar.MiB)
	c.StripeSize = cmp.Or(c.StripeSize, 16*ashlar.MiB)
	c.Groups = cmp.Or(c.Groups, 4096)
	c.Shards = cmp.Or(c.Shards, 16)
	if c.BucketShards == 0 && c.ExpectHosts == 1 {
		c.BucketShards = 1 // more partitions would not spread the load, but each would write a journal of its own
	}
	c.BucketShards = cmp.Or(c.BucketShards, min(4, c.Shards))
	c.ExpectHosts = cmp.Or(c.ExpectHosts, 3)
	if c.ExpectDisks >= 0 {
		c.ExpectDisks = max(c.ExpectDisks, c.Large.Pieces(), c.Small.Pieces())
	}
	c.DownAfter = cmp.Or(c.DownAfter, Duration(3*time.Second))
	c.OutAfter = cmp.Or(c.OutAfter, Duration(10*time.Minute))
	return c
}

// WithoutOneHost returns the code of large stripes, and how many disks the smallest cluster
// that is formed has up while one of its hosts is away.
func (c NewCluster) WithoutOneHost() (large ashlar.Code, disks int) {
	c = c.withDefaults()
	hosts := max(c.ExpectHosts, 1)
	return c.Large, c.ExpectDisks - (c.ExpectDisks+hosts-1)/hosts
}

func (c NewCluster) settings() topology.Settings {
	bits := uint8(0)
	for 1<<bits < c.Groups {
		bits++
	}
	return topology.Settings{
		Large: c.Large, Small: c.Small, SmallMax: c.SmallMax, StripeBytes: c.StripeSize, WideCells: true,
		GroupBits: bits, BucketShards: uint8(c.BucketShards),
		DownAfter: time.Duration(c.DownAfter), OutAfter: time.Duration(c.OutAfter),
	}
}

func (c NewCluster) check() error {
	switch {
	case c.Groups < 1 || c.Groups > groupsMax || c.Groups&(c.Groups-1) != 0:
		return fmt.Errorf("groups = %d: want a power of two up to %d", c.Groups, groupsMax)
	case c.Shards < 1 || c.Shards > shardsMax:
		return fmt.Errorf("shards = %d: want 1 to %d", c.Shards, shardsMax)
	case c.BucketShards < 1 || c.BucketShards > min(64, c.Shards):
		return fmt.Errorf("bucket-shards = %d: want 1 to %d", c.BucketShards, min(64, c.Shards))
	case c.Large.K < 1 || c.Small.K < 1:
		return fmt.Errorf("large = %v, small = %v: want k ≥ 1", c.Large, c.Small)
	case c.StripeSize < 4*ashlar.KiB:
		return fmt.Errorf("stripe-bytes = %d: want at least %d", c.StripeSize, 4*ashlar.KiB)
	case c.ExpectHosts < 0:
		return fmt.Errorf("expect-hosts = %d: want 1 or more", c.ExpectHosts)
	case c.ExpectDisks < 0:
		return fmt.Errorf("expect-disks = %d: want 1 or more", c.ExpectDisks)
	case c.DownAfter < 0:
		return fmt.Errorf("down-after = %v: want a time above 0", time.Duration(c.DownAfter))
	case c.OutAfter < c.DownAfter:
		return fmt.Errorf("out-after = %v is shorter than down-after = %v", time.Duration(c.OutAfter), time.Duration(c.DownAfter))
	}
	return nil
}

// checkSize refuses a new cluster whose map would be too large to keep: each group
// names a disk for every piece. A map may use three quarters of the bound, for
// the hosts and disks need room too.
func (c NewCluster) checkSize() error {
	if most := c.groupsFit(); c.Groups > most {
		return ashlar.E("placement: config", "groups", ashlar.Invalid, fmt.Errorf(
			"groups = %d with %d disks each make a map that is too large: want a power of two up to %d", c.Groups, max(c.Large.Pieces(), c.Small.Pieces()), most))
	}
	return nil
}

// groupsFit is the most groups that a map has space for.
func (c NewCluster) groupsFit() int {
	return min(groupsBytesMax/groupBytes(max(c.Large.Pieces(), c.Small.Pieces())), groupsMax)
}

const groupsBytesMax = wire.MapBytesMax / 2 * 3 / 4

// groupBytes is about what a group of so many disks takes in an encoded map.
func groupBytes(width int) int { return 12 + 3*width }

// fillDefaults sets those of a new cluster. Groups follow the disks as far as the widest code
// allows: an existing cluster may have another than the configured one.
func (c *Config) fillDefaults() {
	if c.New.Groups == 0 {
		c.groupsFollow = NewCluster{Large: ashlar.Code{K: ashlar.PiecesMax}}.groupsFit()
	}
	c.defaultSmallMax = c.New.SmallMax == 0
	c.New = c.New.withDefaults()
}

// Check refuses a configuration that Start would refuse, or with which the cluster could not
// be formed. The error has kind Invalid. No file is written.
func (c Config) Check() error {
	const op = "placement: config"
	c.New = c.New.withDefaults()
	if err := c.check(); err != nil {
		return ashlar.E(op, "", ashlar.Invalid, err)
	}
	if hasLog(&c) { // what a new cluster would be has no effect
		return nil
	}
	return c.New.checkSize()
}

func (c *Config) check() error {
	switch {
	case c.Name == "":
		return errors.New("name is missing")
	case c.Dir == "":
		return errors.New("dir is missing")
	case c.Cluster == "":
		return errors.New("cluster is missing")
	case len(c.Peers) < 1 || len(c.Peers) > membersMax:
		return fmt.Errorf("%d peers: want 1 to %d, best 5", len(c.Peers), membersMax)
	case c.Peers[c.Name] == "":
		return fmt.Errorf("peers has no %q", c.Name)
	case len(c.RPC) != len(c.Peers):
		return fmt.Errorf("rpc has %d members, peers %d", len(c.RPC), len(c.Peers))
	}
	for name, peer := range c.Peers {
		if c.RPC[name] == "" {
			return fmt.Errorf("rpc has no %q", name)
		}
		if _, err := peerURL(peer); err != nil {
			return err
		}
	}
	if err := wire.CheckTLS(c.TLSDir, c.TLSMode); err != nil {
		return err
	}
	return c.New.check()
}

// peer is the URL of a member for the others: the scheme says whether it takes only TLS.
func (c *Config) peer(name string) string {
	if c.identity.Required() {
		return strings.Replace(c.Peers[name], "http://", "https://", 1)
	}
	return c.Peers[name]
}

// names returns the members' names, sorted.
func (c *Config) names() []string { return slices.Sorted(maps.Keys(c.Peers)) }
