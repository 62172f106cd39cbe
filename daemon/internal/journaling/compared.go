package journaling

// Until a host has compared its disks and replaced replicas with the shards (inspect.go), a stripe without
// a row may belong to a forgotten history. So each host says in a row of shard 0 what it has compared, and
// the orphan search waits for all of them.

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/binary"
	"fmt"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/daemon/meta/journal"
	"ashlar/placement/health"
	"ashlar/placement/topology"
)

// comparedRow returns the row by which a host says that it has compared its disks. The value is a hash of
// when the host and each readable disk came into service, so it stops matching when one of them returns.
func comparedRow(m *topology.Map, host *topology.Host) meta.Put {
	sum := sha256.New()
	fmt.Fprintln(sum, host.Since.UnixMilli())
	for n, d := range m.Disks {
		if d.Host == host.ID && m.Readable(topology.DiskNum(n)) {
			fmt.Fprintln(sum, d.ID, d.Since.UnixMilli())
		}
	}
	return meta.Put{Key: binary.BigEndian.AppendUint32([]byte{journal.RowKind, 'c'}, uint32(host.ID)), Value: sum.Sum(nil)}
}

func hasRow(ctx context.Context, store meta.Store, want meta.Put) (bool, error) {
	row, err := store.Get(ctx, 0, want.Key)
	if ashlar.Is(err, ashlar.NotFound) {
		return false, nil
	}
	return err == nil && bytes.Equal(row.Value, want.Value), err
}

// publish writes the host's row. It reads that first each time, because a recovery can lose it.
func (in *inspection) publish(ctx context.Context, m *topology.Map) error {
	host := m.Host(in.cfg.Self)
	if host == nil || host.State != topology.HostUp {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, compareCall)
	defer cancel()
	row := comparedRow(m, host)
	has, err := hasRow(ctx, in.cfg.Store, row)
	if err == nil && !has {
		err = in.cfg.Store.Commit(ctx, 0, &meta.Txn{ID: ashlar.RequestID(ashlar.NewID()), Puts: []meta.Put{row}})
	}
	if err != nil {
		return fmt.Errorf(health.CheckShard+"0 cannot record the comparison: %w", err)
	}
	return nil
}

// Compared fails unless every online host has compared all disks that the map shows readable on it.
func Compared(ctx context.Context, store meta.Store, m *topology.Map) error {
	for _, host := range m.Hosts {
		if host.State != topology.HostUp {
			continue
		}
		if has, err := hasRow(ctx, store, comparedRow(m, &host)); err != nil {
			return err
		} else if !has {
			return fmt.Errorf("host %s has not compared its disks with the shards yet", host.Name)
		}
	}
	return nil
}
