package placement

// Version 6 stored the settings of alerts unencrypted. Once they are sealed, the engine's log and the free pages of
// its store still have the earlier values, and a quiet cluster would not overwrite them for months.

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"golang.org/x/sys/unix"

	"ashlar"
	"ashlar/placement/topology"
)

const (
	// The padding fills both files of the log, and has enough entries for the snapshot that releases them.
	paddingEntries, paddingBytes = 256, 2 * walSegmentBytes / 256
	// erasurePause exceeds the interval in which the engine removes released files.
	erasurePause    = time.Minute
	erasureTriesMax = 3
)

var plainAlertSecret = regexp.MustCompile(`"(mail-password|webhook|ntfy|ping)":"`)

// secretErasure is the progress of eraseAlertSecrets since the member's start.
type secretErasure struct {
	notBefore time.Time
	tries     int
	ended     bool
}

// eraseAlertSecrets lets the engine replace its files, until a search finds no secret in them.
func (m *Member) eraseAlertSecrets(e *secretErasure) error {
	if e.ended || !m.alerts.Seals() {
		return nil
	}
	if time.Now().Before(e.notBefore) || m.Leader() == "" || !m.Map().Supports(topology.Level7) || plainAlertSecret.MatchString(m.Map().Alerts) {
		return nil
	}
	ctx, cancel := context.WithTimeout(m.ctx, spaceTimeout)
	defer cancel()
	stored, err := m.cli.Get(ctx, keyAlerts, clientv3.WithSerializable())
	if err != nil || len(stored.Kvs) > 0 && plainAlertSecret.Match(stored.Kvs[0].Value) { // the leader is about to seal it
		return err
	}
	if e.ended = len(stored.Kvs) == 0; e.ended { // there never were settings
		return nil
	}
	return m.tryErasure(ctx, e, stored.Header.GetRevision())
}

// tryErasure keeps a failure in the health status until the secrets are gone.
func (m *Member) tryErasure(ctx context.Context, e *secretErasure, revision int64) (err error) {
	defer func() {
		if err != nil || e.ended {
			m.alerts.SetErasure(err)
		}
	}()
	if e.ended = !m.hasPlainAlertSecrets(); e.ended {
		return nil
	}
	e.notBefore = time.Now().Add(erasurePause)
	var volume unix.Statfs_t
	if unix.Statfs(m.cfg.Dir, &volume) == nil && volume.Bavail*uint64(volume.Bsize) < 16*walSegmentBytes {
		return errors.New("its volume is nearly full: free " + ashlar.FormatSize(16*walSegmentBytes))
	}
	if e.ended = e.tries == erasureTriesMax; e.ended {
		return errors.New("they are still in its files: change them, and mute this with ashlar alert mute")
	}
	if err := m.replaceEngineFiles(ctx, revision); err != nil {
		return err
	}
	e.tries++
	return nil
}

func (m *Member) hasPlainAlertSecrets() bool {
	files, _ := filepath.Glob(filepath.Join(memberDir(&m.cfg), "wal", "*.wal")) // the pattern is valid
	for _, path := range append(files, m.storeFile()) {
		if content, _ := os.ReadFile(path); plainAlertSecret.Match(content) { // the engine may have removed it
			return true
		}
	}
	return false
}

// replaceEngineFiles leaves nothing from before a revision.
func (m *Member) replaceEngineFiles(ctx context.Context, revision int64) error {
	// The condition never holds, so the padding reaches only the log.
	never, padding := clientv3.Compare(clientv3.Version(keyAlerts), "<", 0), clientv3.OpPut(keyAlerts+"-padding", strings.Repeat(" ", paddingBytes))
	for range paddingEntries {
		if _, err := m.cli.Txn(ctx).If(never).Then(padding).Commit(); err != nil {
			return err
		}
	}
	if _, err := m.cli.Compact(ctx, revision, clientv3.WithCompactPhysical()); err != nil && !errors.Is(err, rpctypes.ErrCompacted) {
		return err
	}
	return m.etcd.Server.Defragment()
}
