//go:build integration

package snapshots

import (
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"
)

// pathsOf lists the files and directories of some parts, relative to the server's directory.
func pathsOf(p parts, d *disk) (paths []string) {
	switch {
	case p.has(index | metadata): // the entire state directory, with the daemon's other files
		paths = append(paths, "daemon")
	case p.has(index):
		paths = append(paths, "daemon/index")
	case p.has(metadata):
		paths = append(paths, "daemon/meta")
	}
	if p.has(placementDir) {
		paths = append(paths, "placement")
	}
	if p.has(configuration) {
		paths = append(paths, "etc")
	}
	if p.has(device) {
		paths = append(paths, filepath.Base(d.path))
	}
	return paths
}

// image is a copy of some parts of one server.
type image struct {
	server *server
	device *disk // the one that the part "device" means
	paths  []string
}

func (im image) path(name string) string { return im.server.path("image", name) }

// takeImages copies the parts of all restored servers as of one moment.
func (r *run) takeImages() {
	if r.running {
		r.pause(servicesOf(r.chosen))
	} else {
		stopServers(r.chosen)
	}
	r.imageTime = time.Now()
	for _, im := range r.images {
		r.notef("image of %s: %s", im.server.name, strings.Join(im.paths, ", "))
		for _, name := range im.paths {
			r.must(os.MkdirAll(filepath.Dir(im.path(name)), 0o700))
			if out, err := exec.Command("cp", "-a", "--sparse=always", im.server.path(name), im.path(name)).CombinedOutput(); err != nil {
				r.failf("cp: %v: %s", err, out)
			}
		}
	}
	if !r.running {
		startServers(r.chosen)
		return
	}
	for _, s := range servicesOf(r.chosen) {
		s.signal(syscall.SIGCONT)
	}
}

func (r *run) pause(services []*service) {
	for _, s := range services {
		s.signal(syscall.SIGSTOP)
	}
	for slices.ContainsFunc(services, func(s *service) bool { return !s.paused() }) {
		time.Sleep(5 * time.Millisecond)
	}
}

// restoreImages replaces the parts by their copies. The servers are not running.
func (r *run) restoreImages() {
	for _, im := range r.images {
		r.notef("restore of %s", im.server.name)
		for _, name := range im.paths {
			r.must(os.RemoveAll(im.server.path(name)))
			r.must(os.Rename(im.path(name), im.server.path(name)))
		}
	}
}
