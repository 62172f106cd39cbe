package container

import (
	"context"
	"fmt"
	"os"
	"slices"
	"time"

	"ashlar"
	"ashlar/placement/client"
	"ashlar/tools/internal/cli/ui"
)

const (
	// contactFile, in the state directory, has the last time at which the cluster had this container
	// online. It goes back with a snapshot of the volume.
	contactFile  = "last-contact"
	contactEvery = time.Minute
)

// possibleLoss describes the writes that only lost disks may have had, or returns "".
func possibleLoss(from standing, all []standing) string {
	var empty []string
	for _, c := range all {
		if c.err == nil && c.Cluster == (ashlar.ClusterID{}) {
			empty = append(empty, hostName(c.peer))
		}
	}
	if len(empty) < 2 {
		return ""
	}
	name := hostName(from.peer)
	loss := fmt.Sprintf("%s have lost their disks. Any objects, deletions and changes of users that only they acknowledged are lost with them, and %s cannot tell which", ui.Some(empty), name)
	if from.Contact.IsZero() {
		return loss + ". It is not known when it was last online"
	}
	return loss + ". It was last known to be online at " + from.Contact.UTC().Format(time.DateTime+" MST")
}

// noteContacts keeps contactFile up to date in a placement member.
func (c *container) noteContacts(ctx context.Context, q *client.Client) error {
	for c.Record.Member {
		pause := rebalanceEvery
		if m, err := ledMap(ctx, q); err == nil && slices.Contains(onlineHosts(m), c.Record.Name) {
			now := time.Now().UTC()
			_ = ashlar.WriteFile(c.StatePath(contactFile), []byte(now.Format(time.RFC3339)), 0o600) // an earlier time only overstates a loss
			c.updateStanding(func(s *standing) { s.Contact = now })
			pause = contactEvery
		}
		if err := ashlar.Sleep(ctx, pause); err != nil {
			return err
		}
	}
	return nil
}

// lastContact is zero if contactFile cannot be read.
func (c *container) lastContact() time.Time {
	text, _ := os.ReadFile(c.StatePath(contactFile))
	at, _ := time.Parse(time.RFC3339, string(text))
	return at
}
