package simulation

// Snapshots: one event copies some of the persistent parts, and a later one puts the copies back.

import (
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"go.etcd.io/etcd/api/v3/mvccpb"

	"ashlar"
	"ashlar/placement/topology"
	"ashlar/segment"
)

// Parts is a set of the things that a snapshot can have.
type Parts uint8

const (
	partIndex Parts = 1 << iota
	// partMetadata is the state directory without the indexes.
	partMetadata
	partPlacement
	partConfiguration
	partKeyring
	// partDevice is one device of the hosts, partAllDevices all of them.
	partDevice
	partAllDevices

	// partsOfDaemon are those that cannot be replaced while it runs.
	partsOfDaemon = partIndex | partMetadata | partConfiguration
	partsOfSystem = partsOfDaemon | partPlacement | partKeyring
)

var partNames = []string{"index", "metadata", "placement", "configuration", "keyring", "device", "all devices"}

func (p Parts) has(some Parts) bool { return p&some != 0 }

func (p Parts) String() string {
	var list []string
	for i, name := range partNames {
		if p.has(1 << i) {
			list = append(list, name)
		}
	}
	return strings.Join(list, ", ")
}

// changesOfCluster are what makes a snapshot outdated in more than its rows and pieces.
var changesOfCluster = [][]Kind{
	{"add-disk"}, {"add-host"}, {"drain-disk"}, {"renew-disks"}, {"renew-disks"}, {"rotate-keys"},
	{"add-shards", "split-partition"}, {"add-shards", "split-partition"},
}

// addSnapshots gives two fifths of the scenarios a snapshot and its restore, and decides which
// have real logs. Other events fall in between.
func addSnapshots(s *Scenario) {
	r := rand.New(rand.NewPCG(s.Seed, 12))
	s.Shape.RealLogs = r.IntN(5) == 0
	for range oneOf(r, 0, 0, 0, 0, 0, 0, 1, 1, 1, 2) {
		event := func(kind Kind) Event {
			return Event{Kind: kind, After: randomSpan(r), For: randomSpan(r), Count: 1, Pick: r.Uint64(), Requests: oneOf(r, 0, 4, 8)}
		}
		take := event("snapshot")
		take.Count, take.At = oneOf(r, 1, 1, 2, hostsMax, hostsMax, hostsMax), oneOf(r, "", "", "", pieceStored, rowCommitted)
		take.Parts = randomParts(r)
		s.Shape.RealLogs = s.Shape.RealLogs || take.Parts.has(partIndex) || take.Parts.has(partDevice) && r.IntN(4) > 0
		var later []Event
		for range oneOf(r, 0, 1, 1, 2) {
			for _, kind := range oneOf(r, changesOfCluster...) {
				later = append(later, event(kind))
			}
		}
		if take.Parts == partKeyring {
			later = append(later, event("rotate-keys"))
		}
		s.Shape.Encrypted = s.Shape.Encrypted || slices.ContainsFunc(later, func(e Event) bool { return e.Kind == "rotate-keys" })
		first := s.insert(r.IntN(len(s.Events)+1), take)
		s.insert(min(first+1+oneOf(r, 0, 0, 0, 1, 2, 4), len(s.Events)), append(later, event("restore-snapshot"))...)
	}
}

// randomParts returns any subset, but more often one part or a whole system disk.
func randomParts(r *rand.Rand) Parts {
	return oneOf(r,
		Parts(1+r.IntN(int(partAllDevices-1))), Parts(1+r.IntN(int(partAllDevices-1))), Parts(1+r.IntN(int(partAllDevices-1))),
		Parts(1)<<r.IntN(len(partNames)), partDevice, partPlacement,
		partsOfSystem, partsOfSystem, partsOfSystem&^partPlacement, partsOfSystem|partAllDevices)
}

// snapshot has the parts as they were at one moment.
type snapshot struct {
	parts  Parts
	taken  time.Time
	hosts  []*host
	states map[*host]*vfs.MemFS
	// wiped is that of the world, listed has the disks that the configurations named.
	wiped   map[ashlar.ReplicaID]bool
	listed  []*disk
	indexes map[*disk]*vfs.MemFS
	devices []deviceImage
	quorum  map[string]*mvccpb.KeyValue
	mapped  []topology.Host // that the quorum knew
	keyring []byte
	live    map[ashlar.StripeID]*liveStripe // the stripes of the model
}

// deviceImage is the content of a disk, with the truth about it.
type deviceImage struct {
	*disk
	pieces   map[segment.Key]*segment.Record
	sequence uint64
	device   device // without an index; zero unless the log is real
}

// makeSnapshot copies the parts of running hosts, as after a power cut or a pause, or stops the hosts for that.
func (w *world) makeSnapshot(c choice) string {
	hosts, how := w.chooseHosts(c), oneOf(c.Rand, "paused", "paused", "running", "stopped")
	if how == "stopped" {
		for _, h := range hosts {
			w.stop(h)
		}
	}
	unsyncedPercent := 100
	if how == "running" {
		unsyncedPercent = 0
	}
	w.change(func() { w.snapshots = append(w.snapshots, w.copyParts(c, hosts, unsyncedPercent)) })
	for _, h := range hosts {
		w.start(h)
	}
	w.disarm()
	w.putSoon(c.Rand, oneOf(c.Rand, 0, 4, 4, 12))
	return c.Parts.String() + " of " + names(hosts) + ", " + how
}

// putSoon writes n new objects within seconds.
func (w *world) putSoon(from *rand.Rand, n int) {
	for range n {
		r := rand.New(rand.NewPCG(from.Uint64(), 0))
		w.clients.Go(func() {
			_ = ashlar.Sleep(w.ctx, time.Duration(r.Int64N(int64(eventPace))))
			w.put(r, nil)
		})
	}
}

// copyParts needs mu.
func (w *world) copyParts(c choice, hosts []*host, unsyncedPercent int) *snapshot {
	s := &snapshot{
		parts: c.Parts, taken: time.Now(), hosts: hosts, wiped: maps.Clone(w.wiped), quorum: w.quorum.store.snapshot(),
		states: map[*host]*vfs.MemFS{}, indexes: map[*disk]*vfs.MemFS{}, mapped: w.operator.Map().Hosts, live: maps.Clone(w.model.stripes),
	}
	var disks []*disk
	for _, h := range hosts {
		disks = append(disks, h.disks...)
		s.states[h] = w.copyState(h, unsyncedPercent)
	}
	s.listed = slices.DeleteFunc(slices.Clone(disks), func(d *disk) bool { return d.unlisted })
	one := oneOf(c.Rand, disks...)
	for _, d := range disks {
		if d.device != nil {
			s.indexes[d] = w.crashClone(d.device.index, unsyncedPercent)
		}
		if s.parts.has(partAllDevices) || s.parts.has(partDevice) && d == one {
			image := deviceImage{disk: d, pieces: maps.Clone(d.pieces), sequence: d.sequence}
			if d.device != nil {
				image.device = device{medium: d.device.medium.Snapshot(unsyncedPercent), unsure: maps.Clone(d.device.unsure), missing: maps.Clone(d.device.missing)}
			}
			s.devices = append(s.devices, image)
		}
	}
	if w.keyring != nil {
		s.keyring = w.keyring.text()
	}
	return s
}

// restoreSnapshot puts the newest snapshot back that has not been restored, sometimes while
// other hosts or disks are offline.
func (w *world) restoreSnapshot(c choice) string {
	if len(w.snapshots) == 0 {
		return ""
	}
	s := w.snapshots[len(w.snapshots)-1]
	w.snapshots = w.snapshots[:len(w.snapshots)-1]
	s.hosts = slices.DeleteFunc(s.hosts, func(h *host) bool { return h.destroyed })
	s.devices = slices.DeleteFunc(s.devices, func(d deviceImage) bool { return d.destroyed })
	if w.quorum.down > 0 { // the operator's new client would get no map
		s.parts &^= partPlacement
	}
	if len(s.hosts) == 0 || s.parts == 0 {
		return ""
	}
	text := s.parts.String() + " of " + names(s.hosts)
	if hidden := w.hideEvidence(c, s); hidden != "" {
		text += ", without " + hidden
	}
	w.note("%s go back to %v", text, s.taken.Sub(w.began).Round(time.Millisecond))
	restart := s.parts.has(partsOfDaemon) || c.IntN(2) == 0
	if restart {
		for _, h := range s.hosts {
			w.crash(h, 0)
		}
	}
	w.unplug(s.devices, 1)
	if !restart && len(s.devices) > 0 {
		time.Sleep(reopenTime + time.Duration(c.IntN(3000))*time.Millisecond)
	}
	if s.parts.has(partPlacement) {
		w.depose()
		w.quorum.store.revert(s.quorum)
	}
	w.change(func() { w.putBack(s) })
	excuse := w.excuseFor(s)
	excuse.apply()
	w.elect()
	if s.parts.has(partPlacement) {
		w.startOperator()
	}
	if s.parts.has(partPlacement|partKeyring) && restart && c.IntN(4) > 0 {
		w.restartGateways()
	}
	w.unplug(s.devices, -1)
	for _, h := range s.hosts {
		w.start(h)
	}
	excuse.apply()
	w.afterRestore(c, excuse)
	return text
}

// hideEvidence takes a host or some disks offline that are newer than the snapshot, in a third of the cases.
func (w *world) hideEvidence(c choice, s *snapshot) string {
	others := slices.DeleteFunc(w.existingHosts(), func(h *host) bool { return slices.Contains(s.hosts, h) })
	switch span := eventPace + c.For; c.IntN(6) {
	case 0:
		return temporary(w, span, choose(c, others, (*host).runs), w.power)
	case 1:
		c.Count = 1 + c.IntN(1+int(w.shape.Large.M))
		return temporary(w, span, w.chooseDisks(c), w.takeOffline)
	}
	return ""
}

func (w *world) unplug(images []deviceImage, by int) {
	for _, image := range images {
		w.takeOffline(image.disk, by)
	}
}

// putBack replaces the parts that no process has open any more. It needs mu.
func (w *world) putBack(s *snapshot) {
	for _, image := range s.devices {
		d := image.disk
		d.revert(image.pieces, image.sequence)
		if d.device != nil {
			d.device.medium, d.device.unsure = image.device.medium, image.device.unsure
			maps.Copy(d.device.missing, image.device.missing)
			d.device.overwritten = maps.Clone(image.pieces)
			maps.DeleteFunc(d.device.overwritten, func(key segment.Key, r *segment.Record) bool { return d.appended[key] == r })
		}
	}
	w.findUndone(s)
	for _, h := range s.hosts {
		if s.parts.has(partMetadata) {
			h.state, h.outdated = s.states[h], true
			for _, id := range w.replicasOn(h) {
				w.wiped[id] = s.wiped[id]
			}
		}
		for _, d := range h.disks {
			if s.parts.has(partConfiguration) {
				d.unlisted = !slices.Contains(s.listed, d)
			}
			if s.parts.has(partIndex) && d.device != nil {
				if d.device.index = s.indexes[d]; d.device.index == nil {
					d.device.index = vfs.NewCrashableMem()
				}
			}
		}
	}
	if s.parts.has(partPlacement) { // it may name other replicas than the hosts have
		for _, h := range w.hosts {
			h.outdated = true
		}
	}
	if s.parts.has(partKeyring) && w.keyring != nil {
		w.keyring.putBack(s.keyring)
	}
}
