package placement_test

import (
	"slices"
	"testing"
	"time"

	"ashlar/internal/integrationtest"
	"ashlar/placement/client"
	"ashlar/placement/health"
)

// TestBackupIsRecorded through a follower, and kept in the quorum's history for the next leader.
func TestBackupIsRecorded(t *testing.T) {
	integrationtest.Slow(t, "takes some seconds")
	t.Parallel()
	q := prepareQuorum(t, 3, newCluster())
	for i := range q.configs {
		q.start(i)
	}
	for _, m := range q.members {
		await(t, m.Ready(), m.Name()+" is ready")
	}
	c, err := client.New(client.Config{Members: []string{q.addrs()[(q.leader()+1)%3]}})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	eventually(t, "the backup is recorded", func() bool { return c.BackedUp(t.Context(), time.Nanosecond) == nil })
	eventually(t, "another keeps the limit", func() bool { return c.BackedUp(t.Context(), 0) == nil })
	eventually(t, "it is too old", func() bool {
		st, err := c.Status(t.Context())
		return err == nil && !st.LastBackup.IsZero() && slices.ContainsFunc(st.Codes, func(c health.Code) bool { return c.Code == health.BackupOld })
	})
	eventually(t, "it is in the history", func() bool {
		h, err := c.History(t.Context())
		return err == nil && !h.Backups.Last.IsZero() && h.Backups.MaxAge == time.Nanosecond
	})
}
