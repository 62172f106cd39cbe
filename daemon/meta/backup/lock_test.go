package backup

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/daemon/wire"
	"ashlar/placement/topology"
)

var testKeys = topology.DiskKeys{
	Version: 1, Stored: 1, Names: "a names key of exactly 32 bytes.",
	Sealed: `{"format":1,"salt":"of the secret","by_keys":["by a key"],"by_secret":"of the secret","history":{"salt":"of the secret"}}`,
}

// encrypting returns a cluster with a names key. The value of each of its six rows is *token.
func encrypting(t *testing.T) (c Cluster, m *topology.Map, token *ashlar.RequestID, h *snapshots) {
	_, info, _ := image(t)
	m, token = info.Map, new(ashlar.RequestID)
	m.Level, m.Keys, m.Hosts[0].Name = topology.Level7, testKeys, "a-hidden-host"
	h = &snapshots{index: func(req wire.BackupRequest) uint64 { *token = req.Token; return 7 }, release: func(ashlar.ShardID) {}}
	return Cluster{func() *topology.Map { return m }, func(ashlar.HostID) (wire.Shards, error) { return h, nil }}, m, token, h
}

func wantEncrypted(t *testing.T, stream []byte, token ashlar.RequestID) {
	t.Helper()
	for _, text := range []string{string(token[:]), testKeys.Names, "a-hidden-host", "of the secret"} {
		if bytes.Contains(stream, []byte(text)) {
			t.Errorf("the backup shows %q", text)
		}
	}
	found := 0
	info, err := Read(bytes.NewReader(stream), Visitor{Unlock: WithKey([]byte(testKeys.Names)), Rows: func(_ ashlar.ShardID, rows []meta.Row) error {
		if bytes.Equal(rows[0].Value, token[:]) {
			found++
		}
		return nil
	}})
	if err != nil || found != 6 || info.Map.Keys.Names != testKeys.Names || !bytes.Contains(info.Lock.Sealed, []byte("by a key")) {
		t.Errorf("%d rows in %+v: %v", found, info, err)
	}
}

func TestABackupNeedsTheNamesKeyExceptForItsChecksums(t *testing.T) {
	c, m, token, _ := encrypting(t)
	var out bytes.Buffer
	if _, err := Create(t.Context(), c, &out); err != nil {
		t.Fatal(err)
	}
	stream := out.Bytes()
	wantEncrypted(t, stream, *token)
	for _, unlock := range []Unlock{nil, WithKey(nil), WithKey(bytes.Repeat([]byte{1}, 32))} {
		if _, err := Read(bytes.NewReader(stream), Visitor{Unlock: unlock}); !errors.Is(err, ErrLocked) {
			t.Errorf("read without the key: %v", err)
		}
		if info, err := Verify(bytes.NewReader(stream), unlock); !errors.Is(err, ErrLocked) || info.Rows != 6 || info.Lock.Name != m.Name {
			t.Errorf("verified without the key: %+v, %v", info, err)
		}
	}
	for at := range stream {
		changed := bytes.Clone(stream)
		changed[at] ^= 0x10
		for _, damaged := range [][]byte{changed, stream[:at]} {
			if _, err := Verify(bytes.NewReader(damaged), nil); err == nil || errors.Is(err, ErrLocked) {
				t.Fatalf("damage at byte %d of %d: %v", at, len(stream), err)
			}
		}
	}
}

func TestNoBackupIsWrittenThatNothingWouldOpen(t *testing.T) {
	c, m, _, _ := encrypting(t)
	m.Keys = topology.DiskKeys{Names: testKeys.Names}
	var out bytes.Buffer
	if _, err := Create(t.Context(), c, &out); err == nil || !strings.Contains(err.Error(), "no sealed keys") || out.Len() > 0 {
		t.Errorf("%d bytes: %v", out.Len(), err)
	}
}

// A backup that began before the cluster had its key starts over.
func TestAKilledBackupContinuesOnlyIfItWasEncrypted(t *testing.T) {
	for _, before := range []topology.DiskKeys{testKeys, {}} {
		c, m, token, h := encrypting(t)
		f, err := os.Create(filepath.Join(t.TempDir(), "partial"))
		if err != nil {
			t.Fatal(err)
		}
		defer f.Close()
		var note []byte
		h.release = func(ashlar.ShardID) { note, _ = os.ReadFile(f.Name() + ".snapshot") }
		m.Keys = before
		_, _, err = Resume(t.Context(), c, f, f)
		stream, _ := os.ReadFile(f.Name())
		if err := errors.Join(err, f.Truncate(int64(len(stream)-100)), os.WriteFile(f.Name()+".snapshot", note, 0o600)); err != nil {
			t.Fatal(err)
		}
		m.Keys = testKeys
		if _, kept, err := Resume(t.Context(), c, f, f); err != nil || (kept > 0) != (before == testKeys) {
			t.Errorf("file: %d bytes were kept: %v", kept, err)
		}
		stream, _ = os.ReadFile(f.Name())
		wantEncrypted(t, stream, *token)

		first := &lagging{}
		m.Keys = before
		if _, _, err := ResumeUpload(t.Context(), c, first); err != nil {
			t.Fatal(err)
		}
		second := &lagging{marked: first.marks[1]}
		m.Keys = testKeys
		if _, kept, err := ResumeUpload(t.Context(), c, second); err != nil || (kept > 0) != (before == testKeys) {
			t.Errorf("upload: %d bytes were kept: %v", kept, err)
		}
		wantEncrypted(t, second.stream, *token)
	}
}
