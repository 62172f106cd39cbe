// Package connect takes a command to its cluster: to the placement quorum, the metadata or a gateway.
//
// A Target names the cluster: placement members, a dev cluster, or else the one that this server's
// services are configured for. The package finds the addresses and the caller's certificate, and
// renews that when it is due. It knows no flags: the resolver of tools/ashlar fills the Target.
package connect

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"

	"ashlar"
	placement "ashlar/placement/client"
	"ashlar/placement/health"
	"ashlar/placement/wire"
	"ashlar/tools/dev"
	"ashlar/tools/internal/cli/exit"
	"ashlar/tools/operate"
)

// nameTimeout bounds the wait for a cluster's name. Some commands work without a quorum.
const nameTimeout = 2 * time.Second

// Target names a cluster. The first field that is set counts. If none is, it is this server's cluster.
type Target struct {
	// Members are addresses of placement members.
	Members []string
	// Admin is the admin endpoint of a dev cluster. It serves Ask, Status and Dev, and no Quorum.
	Admin string
	// Dir is the directory of a dev cluster.
	Dir string
}

// IsDev reports whether the target is a dev cluster.
func (t Target) IsDev() bool { return len(t.Members) == 0 && (t.Dir != "" || t.Admin != "") }

// Dev returns the admin endpoint of the dev cluster.
func (t Target) Dev() (*dev.Remote, error) {
	if t.Admin == "" {
		return dev.Find(t.Dir)
	}
	remote := &dev.Remote{URL: t.Admin, Secret: os.Getenv("ASHLAR_SECRET_KEY")}
	if remote.Secret == "" {
		return nil, exit.Errorf(exit.Usage, "--admin needs the cluster's secret key in ASHLAR_SECRET_KEY")
	}
	if !strings.Contains(remote.URL, "://") {
		remote.URL = "http://" + remote.URL
	}
	return remote, nil
}

// members returns the placement members, and who the caller is to them.
func (t Target) members() (members []string, id *wire.Identity, err error) {
	switch members = t.Members; {
	case len(members) > 0:
	case t.Dir != "":
		if members, err = dev.MembersOf(t.Dir); err == nil {
			id, err = wire.OpenRenewable(dev.OperatorDir(t.Dir), "", wire.RoleOperator, nil)
		}
		return members, id, err
	default:
		if members, err = configuredMembers(); err != nil {
			return nil, nil, err
		}
	}
	id, err = OwnIdentity()
	return members, id, err
}

// Describe names the cluster for people. It is empty if there is none, which the command will report.
func (t Target) Describe(ctx context.Context) string {
	members, id, err := t.members()
	where := "of " + ConfigDir
	switch {
	case len(t.Members) > 0:
		where = "at " + strings.Join(t.Members, ",")
	case t.Admin != "":
		return "at " + t.Admin
	case members == nil:
		return ""
	case t.Dir != "":
		path, _ := filepath.Abs(t.Dir) // it was read through that directory
		where = "of ashlar dev in " + path
	}
	if err != nil {
		return where
	}
	c, err := placement.New(placement.Config{Members: members, Identity: id})
	if err != nil {
		return where
	}
	defer c.Close()
	ctx, cancel := context.WithTimeout(ctx, nameTimeout)
	defer cancel()
	if c.Refresh(ctx) != nil || c.Map() == nil || c.Map().Name == "" {
		return where
	}
	return fmt.Sprintf("%q %s", c.Map().Name, where)
}

// Status returns the cluster's health.
func (t Target) Status(ctx context.Context) (health.Status, error) {
	return t.status(ctx, (*placement.Client).Status)
}

// RecentStatus is Status for display: that of a large cluster may be older, and says so.
func (t Target) RecentStatus(ctx context.Context) (health.Status, error) {
	return t.status(ctx, (*placement.Client).RecentStatus)
}

func (t Target) status(ctx context.Context, ask func(*placement.Client, context.Context) (health.Status, error)) (s health.Status, err error) {
	if t.IsDev() {
		remote, err := t.Dev()
		if err != nil {
			return s, err
		}
		return remote.Status(ctx)
	}
	members, id, err := t.members()
	if err != nil {
		return s, err
	}
	c, err := connectForStatus(ctx, members, id)
	if err != nil {
		return s, err
	}
	defer c.Close()
	if s, err = ask(c, ctx); ashlar.Is(err, ashlar.Unavailable) {
		err = fmt.Errorf("%w\nNo placement member responds. Start them; if their directories are lost, run `ashlar recover`", err)
	}
	return s, err
}

// Ask puts a question of package operate, and decodes the result into response. It also returns the
// JSON itself, which has the fields of a newer dev cluster too.
func (t Target) Ask(ctx context.Context, response any, question string, args ...string) ([]byte, error) {
	b, err := t.ask(ctx, question, args)
	if err != nil {
		return nil, err
	}
	return b, json.Unmarshal(b, response)
}

func (t Target) ask(ctx context.Context, question string, args []string) ([]byte, error) {
	if t.IsDev() {
		remote, err := t.Dev()
		if err != nil {
			return nil, err
		}
		return remote.Ask(ctx, question, args)
	}
	c, end, err := t.Operate(ctx)
	if err != nil {
		return nil, err
	}
	defer end()
	return operate.Do(ctx, c, question, args)
}

// Operate connects to the metadata and the disks until end is called.
func (t Target) Operate(ctx context.Context) (c *operate.Cluster, end func(), err error) {
	members, id, err := t.members()
	if err == nil {
		err = renewOperator(ctx, members, id)
	}
	if err != nil {
		return nil, nil, err
	}
	return operate.DialAs(ctx, members, id)
}
