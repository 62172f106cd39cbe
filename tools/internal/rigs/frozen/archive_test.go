//go:build integration

package frozen

import (
	"encoding/json"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"time"

	"golang.org/x/sys/unix"
)

const archiveSuffix = ".tar.xz"

// tool runs a program of the real machine in the directory with the archive's content.
func (m *machine) tool(name string, args ...string) {
	cmd := exec.Command(name, args...)
	cmd.Dir = m.dir
	if out, err := cmd.CombinedOutput(); err != nil {
		m.Fatalf("%v: %v\n%s", cmd, err, out)
	}
}

// pack writes the stopped store to an archive. Blocks of zeros become holes, which shrinks preallocated files.
func (m *machine) pack(archive string) {
	text, err := json.MarshalIndent(m.manifest, "", " ")
	must(m.T, err)
	must(m.T, os.WriteFile(filepath.Join(m.dir, "manifest.json"), text, 0o600))
	m.tool("find", "data", "-type", "f", "-size", "+64k", "-exec", "fallocate", "--dig-holes", "{}", ";")
	m.tool("tar", "--create", "--file", archive, "--use-compress-program=xz -9e --threads=1", "--sparse",
		"--sort=name", "--numeric-owner", "--anchored", "--exclude=data/cluster/log/*", "manifest.json", "data", "secrets")
}

// unpack brings a store back as it was, and not as a copy that an operator has restored.
func (m *machine) unpack(archive string) {
	m.tool("tar", "--extract", "--file", archive, "--touch")
	text, err := os.ReadFile(filepath.Join(m.dir, "manifest.json"))
	must(m.T, err)
	must(m.T, json.Unmarshal(text, &m.manifest))
	must(m.T, filepath.WalkDir(m.dir, func(path string, _ fs.DirEntry, err error) error {
		if err == nil && strings.HasSuffix(path, ".inventory") {
			m.adoptStamp(path)
		}
		return err
	}))
}

// adoptStamp gives an inventory of package moments the times of its unpacked stamp. No archive can keep a birth time,
// and a killed store would otherwise count as one that was copied while it ran.
func (m *machine) adoptStamp(path string) {
	text, err := os.ReadFile(path)
	must(m.T, err)
	var inventory map[string]json.RawMessage
	var stamp string
	must(m.T, json.Unmarshal(text, &inventory))
	must(m.T, json.Unmarshal(inventory["stamp"], &stamp))
	var st unix.Statx_t
	must(m.T, unix.Statx(unix.AT_FDCWD, filepath.Join(filepath.Dir(path), stamp), 0, unix.STATX_BTIME|unix.STATX_BASIC_STATS, &st))
	nanoseconds := func(t unix.StatxTimestamp) int64 { return time.Unix(t.Sec, int64(t.Nsec)).UnixNano() }
	identity := [2]int64{nanoseconds(st.Btime), nanoseconds(st.Mtime)}
	if st.Mask&unix.STATX_BTIME == 0 {
		identity = [2]int64{0, nanoseconds(st.Ctime)}
	}
	inventory["identity"], err = json.Marshal(identity)
	must(m.T, err)
	text, err = json.Marshal(inventory)
	must(m.T, err)
	must(m.T, os.WriteFile(path, text, 0o600))
}
