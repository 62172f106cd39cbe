package local

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"ashlar"
	"ashlar/daemon"
	"ashlar/placement"
	placeclient "ashlar/placement/client"
	"ashlar/placement/wire"
	"ashlar/tools/internal/cli/exit"
	"ashlar/tools/internal/recovery"
	"ashlar/tools/settings"
)

// PlacementQuorum recovers the quorum from this server's member, from the daemons or from the disks.
// Config is the member's file, or nil for the one in /etc/ashlar.
func (r *Recovery) PlacementQuorum(ctx context.Context, config *string, fromDisks bool) (err error) {
	var member placement.Config
	if config != nil {
		_, err = settings.Read(*config, &member)
	} else {
		err = readIfThere("placement", &member)
	}
	if err != nil {
		return exit.With(exit.Usage, err)
	}
	if member.Dir != "" && member.HasState() && !fromDisks && len(r.Servers) == 0 {
		if led, err := checkStopped(ctx, member); err != nil {
			return err
		} else if !led {
			return r.continueAlone(ctx, member)
		}
	}
	if len(r.Target.Members) == 0 && config != nil {
		r.Target.Members = slices.Collect(maps.Values(member.RPC))
	}
	return r.adoptMap(ctx, fromDisks)
}

// checkStopped fails if a member is running without a leader. It reports whether there is one.
func checkStopped(ctx context.Context, member placement.Config) (led bool, err error) {
	id, err := wire.OpenRenewable(member.TLSDir, member.TLSMode, wire.RolePlacement, nil)
	if err != nil {
		return false, err
	}
	running := ""
	for _, name := range slices.Sorted(maps.Keys(member.RPC)) {
		c, err := placeclient.New(placeclient.Config{Members: []string{member.RPC[name]}, Identity: id})
		if err != nil {
			return false, err
		}
		st, err := c.Status(ctx)
		c.Close()
		if err == nil && st.Placement.Leader != "" {
			return true, nil
		}
		if err == nil {
			running += fmt.Sprintf("\n  %s has epoch %d", name, st.Epoch)
		}
	}
	if running != "" {
		return false, exit.Errorf(exit.Rejected, "these members are running:%s\nStop ashlar-placement on all of them, then run this on the one with the highest epoch", running)
	}
	return false, nil
}

// continueAlone makes a stopped member a quorum by itself.
func (r *Recovery) continueAlone(ctx context.Context, member placement.Config) error {
	fmt.Fprintf(r.Out, "Member %s becomes a quorum by itself, with its state in %s.\n", member.Name, member.Dir)
	fmt.Fprintln(r.Out, "Risk: changes to the cluster map that it had not learned of are lost. Start this member before the others: without it, they could form a second quorum.")
	if r.DryRun {
		return recovery.ErrDryRun
	}
	ctx, cancel := context.WithTimeout(ctx, 2*time.Minute)
	defer cancel()
	m, err := placement.ContinueAlone(ctx, member)
	if err != nil {
		return exit.RejectedIf(err, ashlar.Denied)
	}
	return r.advise(fmt.Sprintf("%s continues with cluster %q at epoch %d.\nNext:  systemctl start ashlar-placement here, then on the other members. They are rebuilt from this one",
		member.Name, m.Name, m.Epoch))
}

// adoptMap gives an empty quorum the cluster map of the daemons, or that on the disks.
func (r *Recovery) adoptMap(ctx context.Context, fromDisks bool) error {
	q, err := r.Target.Dial(ctx)
	if err != nil {
		return err
	}
	defer q.Close()
	q.Follow(ctx)
	r.Place, r.Identity = q.Client, q.Identity
	daemons := r.Servers
	if fromDisks {
		r.Discover = true
		err = cmp.Or(r.ownDisks(), r.ownKeyring())
	} else if len(daemons) == 0 {
		var cfg daemon.Config
		err = readIfThere("daemon", &cfg)
		if cfg.ListenRPC != "" {
			daemons = []string{cfg.ListenRPC}
		}
	}
	if err == nil {
		err = r.Quorum(ctx, daemons, fromDisks)
	}
	if err == nil {
		_, err = fmt.Fprintln(r.Out, "The quorum has the cluster map.\nNext:  start the daemons that are not running; ashlar status")
	}
	return err
}
