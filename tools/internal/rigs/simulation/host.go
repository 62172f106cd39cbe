package simulation

import (
	"context"
	"fmt"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
	"google.golang.org/grpc"

	"ashlar"
	"ashlar/daemon"
	"ashlar/daemon/meta"
	placement "ashlar/placement/client"
	"ashlar/placement/health"
	"ashlar/placement/topology"
	"ashlar/s3gw/store"
	"ashlar/segment"
)

const stateDir = "/state"

// restartPause is how long the service manager waits after a failed start.
const restartPause = 2 * time.Second

// host is a machine with disks and a state directory. world.mu guards it.
type host struct {
	node
	disks []*disk
	state *vfs.MemFS
	pacer *pacer
	// machine is what it runs on, and hardware that of the shape.
	machine  string
	hardware Hardware
	rots     []rot // damage to its metadata store, which it may not have noticed
	// outdated: its replicas may be older or newer than the cluster thinks, since a snapshot was restored.
	outdated bool
	// unheard are the disks of any host that had no say when that doubt ended.
	unheard []*disk
	// adapt, if set, changes what each daemon is started with.
	adapt func(*process, *daemon.Config, *daemon.Machine)

	down      int  // the number of events that keep it switched off
	full      int  // the number of events that keep its state directory full
	destroyed bool // it never runs again
	run       *process
	ended     chan struct{} // closed when the last process has ended
}

// process is one run of a daemon, or of the gateway.
type process struct {
	at     *node
	dead   bool            // nothing that it does has any effect
	ctx    context.Context // of a client that can end before the run does; otherwise nil
	cancel context.CancelFunc
	daemon *daemon.Host // nil until it serves
	disks  *daemon.DiskSet
	seen   map[*disk]bool // the disks that it has had open
	clean  bool           // it is to stop cleanly
	upload *backupUpload  // the backup that it writes, if any
}

// addHost installs and starts a machine.
func (w *world) addHost(zone string, disks int) *host {
	h := w.newHost(zone)
	for range disks {
		w.addDisk(h, "")
	}
	w.start(h)
	return h
}

// newHost adds a machine that has no disks and does not run yet.
func (w *world) newHost(zone string) *host {
	w.mu.Lock()
	defer w.mu.Unlock()
	h := &host{
		node:  node{name: fmt.Sprintf("%s%d", zone, len(w.hosts)+1), zone: zone},
		state: vfs.NewCrashableMem(), pacer: &pacer{slowed: slowedOnHost}, ended: make(chan struct{}),
	}
	close(h.ended)
	w.place(h)
	w.hosts = append(w.hosts, h)
	return h
}

// addDisk claims a new disk, under the name of the one that it replaces if there is one.
func (w *world) addDisk(h *host, name string) *disk {
	if name == "" {
		name = fmt.Sprintf("%s/d%02d", h.name, len(h.disks)+1)
	}
	d := &disk{name: name, host: h, pieces: map[segment.Key]*segment.Record{}, lost: map[segment.Key]time.Time{}, sequence: 1}
	d.id = ashlar.DiskID(ashlar.NewID())
	d.badCells = map[segment.Key]int{}
	d.appended = map[segment.Key]*segment.Record{}
	w.change(func() {
		if w.shape.RealLogs {
			d.device = newDevice(w.rand)
		}
		d.drive = h.drive(len(h.disks))
		h.disks, w.disks = append(h.disks, d), append(w.disks, d)
	})
	w.syncDisks(h)
	return d
}

// syncDisks opens and closes disks as their state demands, as the daemon's watchers would.
func (w *world) syncDisks(h *host) {
	var calls []func()
	w.change(func() {
		p := h.run
		if p == nil || p.disks == nil {
			return
		}
		for _, d := range h.disks {
			works := d.failed == 0 && !d.destroyed && !d.unlisted
			switch {
			case works && d.log == nil && d.opening == nil && d.hung.IsZero():
				log, set := &diskLog{opened: time.Now(), w: w, d: d, slowBy: d.slowBy}, p.disks
				d.opening = log
				calls = append(calls, func() {
					if log.open() {
						w.change(func() { p.seen[d] = true })
						set.Add(d.id, log)
					}
				})
			case !works && (d.log != nil || d.opening != nil):
				w.closeDisk(d, 100)
				calls = append(calls, func() { p.disks.Remove(d.id) })
			case d.log != nil && d.log.suspended && d.hung.IsZero():
				log := d.log
				log.suspended = false
				calls = append(calls, func() { p.disks.Resume(d.id, log) })
			case d.log != nil && !d.log.suspended && !d.hung.IsZero() && time.Since(d.hung) >= ioTimeout:
				d.log.suspended = true
				calls = append(calls, func() { p.disks.Suspend(d.id) })
			}
		}
	})
	for _, call := range calls {
		call()
	}
	w.syncReadOnly(h)
}

// start runs the daemon, unless it runs or the machine is off.
func (w *world) start(h *host) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if h.run != nil || h.down > 0 || h.destroyed {
		return
	}
	ctx, cancel := context.WithCancel(ashlar.WithPacer(w.ctx, h.pacer))
	p := &process{at: &h.node, cancel: cancel, seen: map[*disk]bool{}}
	before, ended, state := h.ended, make(chan struct{}), h.state
	h.run, h.ended = p, ended
	w.wg.Go(func() {
		defer close(ended)
		<-before
		for ctx.Err() == nil {
			cfg, opt := h.config(), w.options(h, p, state)
			if h.adapt != nil {
				h.adapt(p, &cfg, opt.Machine)
			}
			d, err := daemon.Start(ctx, cfg, opt)
			if err == nil {
				w.serve(ctx, h, p, d)
				return
			}
			w.note("%s does not start: %v", h.name, err)
			w.change(func() { w.closeDisks(h, p, 100) })
			_ = ashlar.Sleep(ctx, restartPause)
		}
	})
}

func (w *world) serve(ctx context.Context, h *host, p *process, d *daemon.Host) {
	w.change(func() {
		p.daemon = d
		if !p.dead {
			h.serving = p
		}
	})
	select {
	case <-ctx.Done():
	case err := <-d.Failed():
		// The map names another metadata store, or a restored quorum rejects the host's id.
		if ashlar.Is(err, ashlar.Stale) || ashlar.Is(err, ashlar.Denied) || ashlar.Is(err, ashlar.Exists) {
			w.restartFailed(h, p, err)
		}
		<-ctx.Done()
	}
	w.mu.Lock()
	clean := p.clean
	w.mu.Unlock()
	if clean {
		d.Stop()
	} else {
		d.Kill()
	}
}

// restartFailed does what systemd does for a daemon that has ended itself.
func (w *world) restartFailed(h *host, p *process, cause error) {
	var runs bool
	w.change(func() { runs = h.run == p && !p.clean })
	if !runs {
		return
	}
	w.note("%s ends: %v", h.name, cause)
	w.crash(h, 100)
	w.wg.Go(func() {
		if ashlar.Sleep(w.ctx, restartPause) == nil {
			w.start(h)
		}
	})
}

func (h *host) config() daemon.Config {
	return daemon.Config{
		Name: h.name, Zone: h.zone, Dir: stateDir, Listen: h.name + ":1", ListenRPC: h.name + ":2",
		Placement: []string{quorumAddr}, Disks: []string{"auto"}, Engine: "pread",
		BufferBytes: 64 * ashlar.MiB, MetadataCache: ashlar.MiB, NoReadCache: true,
	}
}

func (w *world) options(h *host, p *process, state vfs.FS) daemon.Options {
	var noJournal bool
	w.change(func() { noJournal = w.shape.NoJournal })
	return daemon.Options{
		NoJournal: noJournal, Log: w.log, References: func(m meta.Store) daemon.References { return store.NewReferences(m) },
		Machine: &daemon.Machine{
			Kernel: h.reportedKernel(), StateDrives: h.stateDrive(),
			FS: state, Pebble: w.tunePebble, Hosts: w.dialer(p),
			Placement: func(string) grpc.ClientConnInterface { return &quorumConn{w, p} },
			Volume:    func() health.Volume { return w.volume(h) },
			Keys:      func(keys topology.DiskKeys) topology.DiskKeys { return w.storeKeys(h, keys) },
			OpenDisks: func(set daemon.DiskSet) {
				w.change(func() { p.disks = &set })
				w.syncDisks(h)
			},
			Disks: func() []placement.Disk {
				w.giveLost(h, p)
				w.mu.Lock()
				defer w.mu.Unlock()
				all := make([]placement.Disk, 0, len(h.disks))
				for _, d := range h.disks {
					if p.seen[d] {
						all = append(all, d.report(d.capacity(w.diskBytes), w.shape.segmentSize()))
					}
				}
				return all
			},
		},
	}
}

// tunePebble makes the store small, and counts its background errors.
func (w *world) tunePebble(o *pebble.Options) {
	o.MemTableSize = 128 * ashlar.KiB
	o.EventListener.BackgroundError = func(err error) {
		w.storeErrors.Add(1)
		o.Logger.Errorf("background error: %s", err)
	}
}

func (w *world) closeDisks(h *host, p *process, unsyncedPercent int) {
	if h.run != p {
		return
	}
	p.disks = nil
	for _, d := range h.disks {
		w.closeDisk(d, unsyncedPercent)
	}
}

// closeDisk notes that the pieces were there until now.
func (w *world) closeDisk(d *disk, unsyncedPercent int) {
	if d.device != nil && (d.log != nil || d.opening != nil) {
		w.detach(d.device, unsyncedPercent)
	}
	d.opening = nil
	if d.log == nil {
		return
	}
	if d.log.real != nil {
		d.device.sequence = d.log.real.Sequence()
		if d.log.real.Stats().BytesCompacted > 0 {
			w.count(pathCompaction, nil)
		}
	}
	d.log.release()
	d.log, d.closed = nil, time.Now()
}

// eraseState empties the state directory, with the indexes of the disks. The daemon does not run.
func (h *host) eraseState() {
	h.state = vfs.NewCrashableMem()
	for _, d := range h.disks {
		if d.device != nil {
			d.device.index = vfs.NewCrashableMem()
		}
	}
}

// crash ends the daemon at once. The state directory keeps the given share of what was not synced.
func (w *world) crash(h *host, unsyncedPercent int) {
	w.change(func() {
		p := h.run
		if p == nil {
			return
		}
		w.closeDisks(h, p, unsyncedPercent)
		p.dead, h.run, h.serving = true, nil, nil
		h.state = w.copyState(h, unsyncedPercent)
		p.cancel()
	})
}

func (w *world) copyState(h *host, unsyncedPercent int) *vfs.MemFS {
	return w.crashClone(h.state, unsyncedPercent)
}

// stop ends the daemon cleanly, and waits for that.
func (w *world) stop(h *host) {
	w.mu.Lock()
	p, ended := h.run, h.ended
	if p != nil {
		p.clean = true
		p.cancel()
	}
	w.mu.Unlock()
	<-ended
	w.closeLogs(h)
	w.crash(h, 100)
}
