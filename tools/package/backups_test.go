//go:build integration

package main

import (
	"bytes"
	"context"
	"flag"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/minio/minio-go/v7"

	"ashlar"
	"ashlar/internal/seedtest"
)

var allBackups = flag.Bool("backups", false, "back volumes up with every program, stopped and running")

// copier has the shell commands of a backup program. Those that keep no owners need the manual's chown.
type copier struct{ name, save, restore string }

var copiers = []copier{
	{"tar", `tar -cf "$BACKUP" .`, `tar -xf "$BACKUP"`},
	{"cp", `cp -r . "$BACKUP"`, `cp -r "$BACKUP/." . && chown -R 65532:65532 .`},
	{"rsync", `rsync -a ./ "$BACKUP"`, `rsync -a "$BACKUP/" .`},
	{"restic", `restic init && restic backup .`, `restic restore latest --target .`},
	// These get the parts from moments that are several checkpoints apart.
	{"disks-first", `mkdir "$BACKUP"; cp -a disks "$BACKUP"; cat; cp -a config state "$BACKUP"`, `cp -a "$BACKUP/." .`},
	{"state-first", `mkdir "$BACKUP"; cp -a config state "$BACKUP"; cat; cp -a disks "$BACKUP"`, `cp -a "$BACKUP/." .`},
	// This one also gets the disk's table and its data from such moments, with a compaction between them.
	{"table-first", `f=disks/ashlar.disk; cp -a . "$BACKUP"; echo; cat; dd if=$f of="$BACKUP/$f" bs=1M skip=1 seek=1 conv=notrunc status=none`, `cp -a "$BACKUP/." .`},
}

// backups restores copies of volumes, and follows only `ashlar recover`.
func backups(t *testing.T, s store) {
	if !*allBackups {
		b := newBackup(t, s, copiers[0], false)
		b.restoreTo(t, b.source.volume)
		return
	}
	t.Run("length", func(t *testing.T) { volumeLength(t, s) })
	for _, program := range copiers {
		for _, source := range []string{"stopped", "running"} {
			t.Run(program.name+"-"+source, func(t *testing.T) {
				t.Parallel()
				b := newBackup(t, s, program, source == "running")
				t.Run("empty", func(t *testing.T) { b.restoreTo(t, newVolume(t)) })
				t.Run("used", func(t *testing.T) { b.restoreTo(t, b.source.volume) })
				t.Run("other-store", func(t *testing.T) {
					other := newStore(t, s.bundle)
					other.run(t).healthy().stop()
					b.restoreTo(t, other.volume)
				})
			})
		}
	}
}

const (
	backupKeys = 30
	freeSoon   = "ASHLAR_DAEMON_CONFIG=trash-grace = '1s'"
)

type backup struct {
	source  store
	program copier
	dir     string
	running bool
	// versions has the contents of each key from the start of the backup to its end. 0 is a deleted object.
	versions [backupKeys][]int
}

func backupKey(n int) string { return fmt.Sprintf("key-%02d", n) }

func contentOf(version int) []byte {
	return append(fmt.Append(nil, version), content([]int{100, 50_000, 1_200_000}[version%3])...)
}

// change writes or deletes an object, and returns its version.
func change(t *testing.T, s3 *minio.Client, r *rand.Rand, key int) (version int) {
	var err error
	if r.IntN(5) == 0 {
		err = s3.RemoveObject(t.Context(), "photos", backupKey(key), minio.RemoveObjectOptions{})
	} else {
		version = 1 + r.IntN(1<<30)
		data := contentOf(version)
		_, err = s3.PutObject(t.Context(), "photos", backupKey(key), bytes.NewReader(data), int64(len(data)), minio.PutObjectOptions{DisableContentSha256: true})
	}
	if err != nil {
		t.Error(err)
	}
	return version
}

// newBackup fills a store, copies it, and changes it further.
func newBackup(t *testing.T, s store, program copier, running bool) *backup {
	b := &backup{source: newStore(t, s.bundle), program: program, dir: t.TempDir(), running: running}
	r, c := seedtest.Rand(t), b.source.with(freeSoon).run(t).healthy()
	s3 := c.s3("ADMIN", rootSecret)
	for key := range b.versions {
		b.versions[key] = []int{change(t, s3, r, key)}
	}
	save := b.shell(program.save, b.source.volume)
	if running {
		b.saveUnderLoad(t, save, s3, r)
	} else {
		c.stop()
		check(t, save.Run())
		c = b.source.with(freeSoon).run(t).healthy()
		s3 = c.s3("ADMIN", rootSecret)
	}
	for key := range 2 * backupKeys / 3 {
		change(t, s3, r, key)
	}
	c.stop()
	return b
}

func (b *backup) shell(line, dir string) *exec.Cmd {
	cmd := exec.Command("sh", "-c", line)
	cmd.Dir, cmd.Stderr, cmd.SysProcAttr = dir, os.Stderr, &syscall.SysProcAttr{Setpgid: true}
	cmd.Env = append(os.Environ(), "BACKUP="+b.dir+"/backup", "RESTIC_REPOSITORY="+b.dir+"/backup", "RESTIC_CACHE_DIR="+b.dir+"/cache", "RESTIC_PASSWORD=test")
	return cmd
}

// saveUnderLoad changes half of the keys meanwhile. It pauses the program, as if the volume were large.
func (b *backup) saveUnderLoad(t *testing.T, save *exec.Cmd, s3 *minio.Client, r *rand.Rand) {
	proceed, err := save.StdinPipe()
	check(t, err)
	if b.program.name == "table-first" {
		b.startAndCompact(t, save, s3)
	} else {
		check(t, save.Start())
	}
	ctx, saved := context.WithCancel(t.Context())
	var load sync.WaitGroup
	var checkpoint sync.Once
	load.Go(func() {
		for slice := 2 * time.Millisecond; ashlar.Sleep(ctx, slice) == nil; slice += slice / 5 {
			_ = syscall.Kill(-save.Process.Pid, syscall.SIGSTOP) // it may have ended
			for range 4 {
				key := r.IntN(backupKeys / 2)
				b.versions[key] = append(b.versions[key], change(t, s3, r, key))
				time.Sleep(200 * time.Millisecond)
			}
			if slice > 15*time.Millisecond {
				checkpoint.Do(func() { causeCheckpoints(t, s3) })
			}
			if slice > 20*time.Millisecond {
				proceed.Close()
			}
			_ = syscall.Kill(-save.Process.Pid, syscall.SIGCONT)
		}
	})
	_ = save.Wait() // it complains of files that change or vanish
	saved()
	load.Wait()
}

// causeCheckpoints writes to one shard until that has replaced its journal.
func causeCheckpoints(t *testing.T, s3 *minio.Client) {
	for range 300 {
		if _, err := s3.PutObject(t.Context(), "photos", "busy", strings.NewReader(""), 0, minio.PutObjectOptions{DisableContentSha256: true}); err != nil {
			t.Error(err)
		}
	}
}

// startAndCompact leaves the open segments mostly dead, once the program has printed a line.
func (b *backup) startAndCompact(t *testing.T, save *exec.Cmd, s3 *minio.Client) {
	printed, err := save.StdoutPipe()
	check(t, err)
	check(t, save.Start())
	_, err = printed.Read(make([]byte, 1))
	check(t, err)
	data := content(2 * ashlar.MiB)
	for range 40 {
		if _, err := s3.PutObject(t.Context(), "photos", "busy", bytes.NewReader(data), int64(len(data)), minio.PutObjectOptions{DisableContentSha256: true}); err != nil {
			t.Error(err)
		}
	}
	for began := time.Now(); time.Since(began) < waitMax; time.Sleep(time.Second) {
		var file syscall.Stat_t
		check(t, syscall.Stat(b.source.volume+"/disks/ashlar.disk", &file))
		if file.Blocks*512 < 60*ashlar.MiB {
			return
		}
	}
	t.Error("nothing was compacted")
}

// runRecover runs the command on a stopped volume, and again with the flag that it asks for.
func runRecover(t *testing.T, s store, more ...string) (said string, code int) {
	const consent = "--accept-data-loss"
	for _, flags := range [][]string{nil, {consent}, {consent}} {
		s.command = slices.Concat([]string{"/usr/bin/ashlar", "recover"}, more, flags)
		c := s.run(t)
		select {
		case <-c.ended:
		case <-time.After(waitMax):
			t.Fatal("the recovery does not end")
		}
		said, code = said+c.log(), c.cmd.ProcessState.ExitCode()
		if code == 0 || !strings.Contains(c.log(), consent) {
			break
		}
	}
	return said, code
}

func (b *backup) restoreTo(t *testing.T, volume string) {
	s := b.source
	s.volume = volume
	before, err := os.ReadDir(volume)
	check(t, err)
	check(t, b.shell(b.program.restore, volume).Run())
	if len(before) > 0 {
		files := func() string { return output(t, "find", volume, "-type", "f", "-printf", "%p %s %C@\n") }
		restored := files()
		s.run(t).exits(3, "ashlar recover")
		if files() != restored {
			t.Error("the start has changed files")
		}
	}
	said, code := runRecover(t, s)
	// A rejected copy must stay so. If the operator insists, it may lack any object, but must have no wrong one.
	rejected := b.running && code == 3 && strings.Contains(said, "this copy is rejected")
	if b.program.name == "table-first" && len(before) == 0 && code == 3 {
		t.Fatal("the copy was rejected, although it has its metadata store")
	}
	if rejected {
		if again, code := runRecover(t, s, "--accept-data-loss"); code != 3 || !strings.Contains(again, "this copy is rejected") {
			t.Fatalf("the second run has the exit code %d", code)
		}
		t.Logf("%s: rejected without a metadata store", t.Name())
		said, code = runRecover(t, s, "--accept-incomplete-copy")
	}
	switch {
	case b.running && code != 0 && strings.Contains(said, "the file is an incomplete copy"):
		t.Logf("%s: rejected as cut off", t.Name())
		return
	case !b.running && strings.Contains(said, "--accept-data-loss"), code != 0 && (!b.running || code != 11):
		t.Fatalf("exit code %d", code)
	}
	c := s.run(t)
	if code == 0 {
		c.healthy()
	}
	missing := b.missing(t, c.passes("/usr/bin/ashlar", "bucket", "list").s3("ADMIN", rootSecret))
	t.Logf("%s: %d of %d keys are missing", t.Name(), len(missing), backupKeys)
	for key, err := range missing {
		if named := b.running && strings.Contains(said, key); !named && !rejected {
			t.Errorf("%s is missing, and was not named: %v", key, err)
		}
	}
}

// missing returns the keys that cannot be read, and fails for wrong content.
func (b *backup) missing(t *testing.T, s3 *minio.Client) map[string]error {
	missing := map[string]error{}
	for key, versions := range b.versions {
		object, err := s3.GetObject(t.Context(), "photos", backupKey(key), minio.GetObjectOptions{})
		check(t, err)
		data, err := io.ReadAll(object)
		switch {
		case err == nil && !slices.ContainsFunc(versions, func(v int) bool { return bytes.Equal(data, contentOf(v)) }):
			t.Errorf("%s has content that it did not have during the backup", backupKey(key))
		case err == nil, minio.ToErrorResponse(err).Code == "NoSuchKey" && slices.Contains(versions, 0):
		default:
			missing[backupKey(key)] = err
		}
	}
	return missing
}

// tarBytes is the length of a plain archive.
func tarBytes(t *testing.T, volume string) (n int) {
	_, err := fmt.Sscan(output(t, "sh", "-c", `tar -C "$0" -cf - . 2>/dev/null | head -c 1G | wc -c`, volume), &n)
	check(t, err)
	return n
}

// volumeLength follows a volume from empty to full and back.
func volumeLength(t *testing.T, s store) {
	const objectBytes, count, slack = 10 * ashlar.MiB, 20, 40 * ashlar.MiB
	s = s.with(freeSoon)
	s.run(t).healthy().stop()
	empty := tarBytes(t, s.volume)
	s3 := s.run(t).healthy().s3("ADMIN", rootSecret)
	running, data := tarBytes(t, s.volume), content(objectBytes)
	for n := range count {
		_, err := s3.PutObject(t.Context(), "photos", backupKey(n), bytes.NewReader(data), objectBytes, minio.PutObjectOptions{DisableContentSha256: true})
		check(t, err)
	}
	full := tarBytes(t, s.volume)
	for n := range count - 1 {
		check(t, s3.RemoveObject(t.Context(), "photos", backupKey(n), minio.RemoveObjectOptions{}))
	}
	after := full
	for end := time.Now().Add(waitMax); after > running+slack && time.Now().Before(end); after = tarBytes(t, s.volume) {
		time.Sleep(10 * time.Second)
	}
	t.Logf("MiB: %d empty, %d running, %d with %d of objects, %d after deletes", empty>>20, running>>20, full>>20, count*objectBytes>>20, after>>20)
	if running > 100*ashlar.MiB || full > running+count*objectBytes*5/4+slack || after > running+slack {
		t.Error("the files are too long")
	}
	object, err := s3.GetObject(t.Context(), "photos", backupKey(count-1), minio.GetObjectOptions{})
	check(t, err)
	if got, err := io.ReadAll(object); err != nil || !bytes.Equal(got, data) {
		t.Errorf("the last object: %v", err)
	}
}
