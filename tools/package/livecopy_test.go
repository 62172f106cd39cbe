//go:build integration

package main

import (
	"bytes"
	"context"
	"regexp"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/minio/minio-go/v7"

	"ashlar"
	"ashlar/internal/seedtest"
)

// startPlainly restores a backup to a new volume, and starts it without `ashlar recover`.
func (b *backup) startPlainly(t *testing.T) *container {
	s := b.source
	s.volume = newVolume(t)
	check(t, b.shell(b.program.restore, s.volume).Run())
	return s.run(t)
}

// copiedWhilePaused freezes a container, as `docker pause` and a snapshot do, during writes and compaction.
func copiedWhilePaused(t *testing.T, s store) {
	// The last pause outlasts the deadlines for disks and heartbeats, as the copy of a large volume does.
	pauses := []time.Duration{0, 0, 70 * time.Second}
	r, c := seedtest.Rand(t), s.with(freeSoon).run(t).healthy()
	s3 := c.s3("ADMIN", rootSecret)
	var versions [backupKeys][]int
	for key := range versions {
		versions[key] = []int{change(t, s3, r, key)}
	}
	var copies []*backup
	for _, pause := range pauses {
		b := &backup{source: s, program: copiers[0], dir: t.TempDir(), running: true}
		ctx, stop := context.WithCancel(t.Context())
		var load sync.WaitGroup
		var acknowledged sync.Mutex
		began := map[int]int{} // the version of the change in flight
		load.Go(func() {
			for ashlar.Sleep(ctx, 20*time.Millisecond) == nil {
				key, version := r.IntN(backupKeys/2), 1+r.IntN(1<<30)
				acknowledged.Lock()
				began[key] = version
				acknowledged.Unlock()
				data := contentOf(version)
				_, err := s3.PutObject(t.Context(), "photos", backupKey(key), bytes.NewReader(data), int64(len(data)), minio.PutObjectOptions{DisableContentSha256: true})
				if err != nil {
					t.Errorf("a request does not outlast the pause: %v", err)
					return
				}
				acknowledged.Lock()
				versions[key] = []int{version}
				delete(began, key)
				acknowledged.Unlock()
			}
		})
		awaitFreeing(t, s.volume, s3)
		acknowledged.Lock()
		check(t, syscall.Kill(c.services(), syscall.SIGSTOP))
		b.versions = versions
		for key, version := range began {
			b.versions[key] = []int{versions[key][0], version}
		}
		acknowledged.Unlock()
		time.Sleep(pause + time.Second) // a thread stops when its system call has ended
		err := b.shell(b.program.save, s.volume).Run()
		check(t, syscall.Kill(c.services(), syscall.SIGCONT))
		stop()
		load.Wait()
		check(t, err)
		copies = append(copies, b)
	}
	c.passes("/usr/bin/ashlar", "status", "--check")
	if missing := (&backup{versions: versions}).missing(t, s3); len(missing) > 0 {
		t.Errorf("the original lacks %v", missing)
	}
	c.stop()
	for _, b := range copies {
		c := b.startPlainly(t).healthy().passes("/usr/bin/ashlar", "status", "--check")
		if missing := b.missing(t, c.s3("ADMIN", rootSecret)); len(missing) > 0 {
			t.Errorf("a copy lacks %v", missing)
		}
		c.stop()
	}
}

// awaitFreeing leaves segments mostly dead, and returns as soon as compaction frees the first.
func awaitFreeing(t *testing.T, volume string, s3 *minio.Client) {
	data := content(2 * ashlar.MiB)
	var blocks int64
	for n, began := 0, time.Now(); time.Since(began) < waitMax; n++ {
		if n < 40 {
			_, err := s3.PutObject(t.Context(), "photos", "busy", bytes.NewReader(data), int64(len(data)), minio.PutObjectOptions{DisableContentSha256: true})
			check(t, err)
		} else {
			time.Sleep(5 * time.Millisecond)
		}
		var file syscall.Stat_t
		check(t, syscall.Stat(volume+"/disks/ashlar.disk", &file))
		if file.Blocks < blocks-2*ashlar.MiB/512 {
			return
		}
		blocks = max(blocks, file.Blocks)
	}
	t.Error("nothing was compacted")
}

// copiedWithoutAPause starts copies whose parts are of different moments. None may be HEALTHY and lack an object.
func copiedWithoutAPause(t *testing.T, s store) {
	for _, program := range copiers {
		if !*allBackups && program.name != "tar" && program.name != "table-first" {
			continue
		}
		b := newBackup(t, s, program, true)
		c := b.startPlainly(t)
		said := c.outcome()
		t.Logf("%s: %s", program.name, said)
		switch {
		case strings.HasPrefix(said, "HEALTHY"):
			if missing := b.missing(t, c.healthy().s3("ADMIN", rootSecret)); len(missing) > 0 {
				t.Errorf("%s: the copy is HEALTHY, and lacks %v", program.name, missing)
			}
		case !strings.Contains(said, "ashlar recover") && !strings.Contains(said, "incomplete copy"):
			t.Errorf("%s: no remedy is named", program.name)
		}
		_ = c.runc("kill", c.id, "KILL").Run() // it may have ended
	}
}

var namesLoss = regexp.MustCompile(`STRIPES_UNREADABLE|SHARDS_ROLLED_BACK|QUORUM_OUTDATED`)

// outcome returns the first status that is HEALTHY or names a loss and its remedy, or the log of a container that has ended.
func (c *container) outcome() (status string) {
	for limit := time.After(waitMax); ; {
		select {
		case <-c.ended:
			return c.log()
		case <-limit:
			return status
		case <-time.After(250 * time.Millisecond):
		}
		status, _ = c.exec("/usr/bin/ashlar", "status") // the text tells
		if strings.HasPrefix(status, "HEALTHY") || namesLoss.MatchString(status) && strings.Contains(status, "ashlar recover") {
			return status
		}
	}
}
