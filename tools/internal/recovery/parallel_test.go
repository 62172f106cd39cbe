package recovery

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"math/bits"
	"net"
	"net/http"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"google.golang.org/protobuf/proto"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/daemon/meta/backup"
	"ashlar/daemon/meta/journal"
	"ashlar/daemon/wire"
	"ashlar/placement/topology"
	secure "ashlar/placement/wire"
	"ashlar/tools/internal/recovery/journalread"
)

const testShards = 4

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// journaled returns one disk for each address. The first has the map. Each shard has a checkpoint
// with the row "k" and so many changes, which add a row each. Before is called for each read.
func journaled(t *testing.T, addrs []string, changes int, value func(shard int) string, before func(disk int, key string) error) []Disk {
	code := ashlar.Code{K: 1}
	m := &topology.Map{Cluster: ashlar.ClusterID{9}, Epoch: 1, NextHost: 99, NextReplica: 99, Settings: topology.Settings{Large: code, Small: code}}
	disks, data := make([]Disk, len(addrs)), make([][][]byte, len(addrs))
	for i, addr := range addrs {
		disks[i] = Disk{ID: ashlar.DiskID{byte(i + 1)}, Cluster: m.Cluster, read: func(_ context.Context, piece int) ([]byte, error) {
			return data[i][piece], before(i, disks[i].Pieces[piece].Owner.Key)
		}}
		m.Hosts = append(m.Hosts, topology.Host{ID: ashlar.HostID(i + 1), Name: fmt.Sprint("h", i), Zone: "a", Addr: addr})
		m.Disks = append(m.Disks, topology.Disk{ID: disks[i].ID, Host: m.Hosts[i].ID, Name: fmt.Sprint("d", i), Bytes: ashlar.GiB})
		m.Groups = append(m.Groups, topology.Group{Disks: []topology.DiskNum{topology.DiskNum(i)}})
	}
	for i := range testShards {
		m.Shards = append(m.Shards, topology.Shard{Replicas: []topology.Replica{{ID: ashlar.ReplicaID(i + 1), Host: 1}}})
	}
	m.Settings.GroupBits = uint8(bits.Len(uint(len(addrs))) - 1)
	stripes := 0
	store := func(s journal.Stream, from, to int, record []byte) {
		owner := ashlar.Owner{Bucket: ashlar.JournalBucket(), Key: s.Key(), Part: uint32(from)}
		b, i := append(make([]byte, journal.HeaderBytes), record...), stripes%len(disks)
		journal.Header{First: true, Last: true, Cluster: m.Cluster, From: uint64(from), To: uint64(to), Time: time.Unix(1, 0)}.Seal(owner, b)
		extent := ashlar.Extent{Write: ashlar.JournalWrite, Bytes: ashlar.GiB, StripeBytes: 1024, Large: code, Small: code}
		id := wire.PieceID{Stripe: extent.Stripe(owner.Bucket, owner.Key, owner.Part).ID}
		disks[i].Pieces, data[i] = append(disks[i].Pieces, Piece{id, code, uint32(len(b)), owner}), append(data[i], b)
		stripes++
	}
	encoded, err := proto.Marshal(secure.FromMap(m))
	must(t, err)
	store(journal.Stream{Kind: journal.Map, Session: 1, Number: 1}, 0, 0, encoded)
	for i := range testShards {
		store(journal.Stream{Kind: journal.Checkpoint, Shard: ashlar.ShardID(i), Session: 1}, 0, 0, journal.AppendRow(nil, []byte("k"), []byte(value(i))))
		for n := range changes {
			store(journal.Stream{Shard: ashlar.ShardID(i), Session: 1}, n, n+1, journal.AppendRow(nil, fmt.Append(nil, "T", n), []byte{}))
		}
	}
	return disks
}

func TestAllDisksSeekAtOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const disks, changes, seek = 64, 1000, 8 * time.Millisecond
		var arms [disks]chan struct{}
		for i := range arms {
			arms[i] = make(chan struct{}, 1)
		}
		var requests atomic.Int64
		set := &journalread.Set{}
		add(set, journaled(t, make([]string, disks), changes, func(int) string { return "v" }, func(disk int, _ string) error {
			requests.Add(1)
			arms[disk] <- struct{}{}
			time.Sleep(seek)
			<-arms[disk]
			return nil
		}))
		began := time.Now()
		f, err := Examine(t.Context(), set, Options{FS: vfs.NewMem()})
		must(t, err)
		must(t, f.WriteBackup(t.Context(), io.Discard))
		took, serial := time.Since(began), time.Duration(requests.Load())*seek
		t.Logf("%d requests in %v; one at a time takes %v", requests.Load(), took, serial)
		const horizons = 1 + 2*testShards // the end of the map, and of each checkpoint and its changes
		if requests.Load() != 1+2*testShards*(1+changes)+horizons || took > 2*serial/disks || f.Shards[3].Rows != changes+2 {
			t.Errorf("too many or too slow, with %d rows", f.Shards[3].Rows)
		}
	})
}

// serve offers the disks of two hosts, and returns their addresses.
func serve(t *testing.T, value func(int) string, before func(int, string) error) (addrs []string) {
	var listeners []net.Listener
	for range 2 {
		ln, err := net.Listen("tcp", "127.0.0.1:0")
		must(t, err)
		listeners, addrs = append(listeners, ln), append(addrs, ln.Addr().String())
	}
	var wg sync.WaitGroup
	t.Cleanup(wg.Wait)
	for i, d := range journaled(t, addrs, 3, value, before) {
		wg.Go(func() { Serve(t.Context(), listeners[i], nil, []Disk{d}) })
	}
	return addrs
}

func TestAnInterruptedRunKeepsOnlyWhatIsUnchanged(t *testing.T) {
	dir := t.TempDir()
	var out strings.Builder
	prepare := func(values string, before func(int, string) error) (*Run, error) {
		addrs := serve(t, func(shard int) string { return values[shard : shard+1] }, before)
		// A network leads to the first host, and its map to the second.
		r := &Run{Servers: []string{strings.Replace(addrs[0], ":", "/32:", 1)}, Discover: true, WorkDir: dir, Out: &out}
		return r, r.Prepare(t.Context())
	}
	var reads atomic.Int64
	if _, err := prepare("aaaa", func(_ int, key string) error {
		if strings.HasPrefix(key, "shard-0/") && reads.Add(1) > 4 { // after the verification
			return errors.New("the disk has failed")
		}
		return nil
	}); err == nil {
		t.Fatal("the failure is not reported")
	}
	var cut atomic.Bool
	r, err := prepare("aaba", func(int, string) error {
		if !cut.Swap(true) {
			panic(http.ErrAbortHandler)
		}
		return nil
	})
	must(t, err)
	stream, err := os.ReadFile(r.file(backupFile))
	must(t, err)
	got := make([]byte, testShards)
	info, err := backup.Read(bytes.NewReader(stream), backup.Visitor{Rows: func(shard ashlar.ShardID, rows []meta.Row) error {
		got[shard] = rows[len(rows)-1].Value[0]
		return nil
	}})
	must(t, err)
	if text := out.String(); string(got) != "aaba" || info.Rows != 20+testShards || !strings.Contains(text, "2 of 4 shards are unchanged") || !strings.Contains(text, "Write 20 rows") {
		t.Errorf("values %q in %d rows:\n%s", got, info.Rows, text)
	}
	if _, err := os.Stat(r.file(shardsDir)); err == nil {
		t.Error("the shards' files are left behind")
	}
}

func TestNetworksOfServers(t *testing.T) {
	for text, want := range map[string]int{
		"a:1": 1, "10.0.1.7/23:7201": 512, "[fd00::/116]:1": 4096, "255.255.255.254/31:1": 2,
		"10.0.0.0/19:1": 0, "[::/0]:1": 0, "10.0.0.0/24": 0, "10.0.0.0/24:65536": 0, "http://a:1": 0,
	} {
		if got, err := parseServers([]string{text}); len(got) != want || (err != nil) != (want == 0) {
			t.Errorf("%s: %d addresses, %v", text, len(got), err)
		}
	}
}

func TestDiscoveredDisksDoNotChooseTheCluster(t *testing.T) {
	var wg sync.WaitGroup
	t.Cleanup(wg.Wait)
	offer := func(disks ...Disk) string {
		ln, err := net.Listen("tcp", "127.0.0.1:0")
		must(t, err)
		wg.Go(func() { Serve(t.Context(), ln, nil, disks) })
		return ln.Addr().String()
	}
	theirs := journaled(t, make([]string, 2), 1, func(int) string { return "v" }, func(int, string) error { return nil })
	ours := offer(Disk{ID: ashlar.DiskID{7}, Cluster: ashlar.ClusterID{7}})
	network := strings.Replace(offer(theirs...), ":", "/32:", 1)
	for name, servers := range map[string][]string{
		"a larger cluster in the network": {ours, network},
		"one disk at two addresses":       {ours, offer(theirs[0]), offer(theirs[0])},
	} {
		r := &Run{Servers: servers, Out: io.Discard}
		if _, _, err := r.gather(t.Context()); !errors.As(err, new(Refusal)) {
			t.Errorf("%s: %v", name, err)
		}
		r.Cluster = theirs[0].Cluster.String()
		_, _, err := r.gather(t.Context())
		must(t, err)
	}
}
