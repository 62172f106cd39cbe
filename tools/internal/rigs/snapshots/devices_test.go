//go:build integration

package snapshots

import (
	"cmp"
	"fmt"
	"os"
	"slices"
	"time"

	"ashlar"
	"ashlar/internal/namekey"
	"ashlar/tools/inspect"
)

// readDevice returns the intact pieces of a device that were not deleted. It uses no index, and
// none of the daemon's code.
func readDevice(path string) ([]inspect.Record, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	area, _, err := inspect.DataArea(f, diskBytes)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	log, err := inspect.OpenLog(area, area.Size())
	if err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	records, err := log.Pieces()
	var intact []inspect.Record
	for _, record := range records {
		if record.Sound {
			intact = append(intact, record)
		}
	}
	return intact, err
}

// survey is what each device holds.
type survey map[*disk][]inspect.Record

// surveyDevices reads all devices but the drained ones, on which the cluster no longer relies.
func (c *cluster) surveyDevices() survey {
	found := survey{}
	for _, s := range c.servers {
		for _, d := range s.disks {
			if !d.drained {
				var err error
				found[d], err = readDevice(d.path)
				c.must(err)
				c.decryptKeys(found[d])
			}
		}
	}
	return found
}

// decryptKeys replaces the encrypted object keys in some records.
func (c *cluster) decryptKeys(records []inspect.Record) {
	key := namekey.New(c.place.Map().NamesKey())
	for i, r := range records {
		if r.NamesKey == 0 {
			continue
		}
		if r.NamesKey != key.ID() {
			c.must(fmt.Errorf("the cluster map lacks the names key %08x", r.NamesKey))
		}
		owner := append(r.Bucket[:], r.Key...)
		key.XOROwner(r.Stripe, owner)
		records[i].Key = string(owner[len(r.Bucket):])
	}
}

// stripe is a record of a stripe, and the numbers of all its pieces that were found.
type stripe struct {
	inspect.Record
	pieces map[uint8]bool
}

func (s stripe) readable() bool { return len(s.pieces) > 0 && len(s.pieces) >= int(s.K) }
func (s stripe) complete() bool { return len(s.pieces) == int(s.K+s.M) }

func (found survey) stripes() map[ashlar.StripeID]stripe {
	stripes := map[ashlar.StripeID]stripe{}
	for _, records := range found {
		for _, record := range records {
			if _, known := stripes[record.Stripe]; !known {
				stripes[record.Stripe] = stripe{record, map[uint8]bool{}}
			}
			stripes[record.Stripe].pieces[record.Piece] = true
		}
	}
	return stripes
}

// currentStripes returns the stripes of each key's last write. The model overwrites an object only
// with a longer one, so that is the longest write, and of repeated attempts the latest.
func currentStripes(stripes map[ashlar.StripeID]stripe) map[string][]stripe {
	end := func(s stripe) uint64 { return s.ObjectOffset + uint64(s.StripeBytes) }
	last := map[string]stripe{}
	for id, s := range stripes {
		if other := last[s.Key]; !id.IsJournal() && cmp.Or(cmp.Compare(end(s), end(other)), cmp.Compare(s.Written, other.Written)) > 0 {
			last[s.Key] = s
		}
	}
	current := map[string][]stripe{}
	for id, s := range stripes {
		if !id.IsJournal() && id.Write() == ashlar.StripeID(last[s.Key].Stripe).Write() {
			current[s.Key] = append(current[s.Key], s)
		}
	}
	return current
}

// sealedSince reports whether a segment of a server was both opened and sealed after a time. Of three
// segments that one writer has filled, that holds for the second.
func (found survey) sealedSince(s *server, since time.Time) bool {
	for _, d := range s.disks {
		segments := map[int]bool{}
		for _, record := range found[d] {
			if record.Written > since.UnixNano() {
				segments[record.Segment] = true
			}
		}
		if len(segments) >= 3 {
			return true
		}
	}
	return false
}

// damage is what the restore of devices has destroyed, so that no software could prevent the loss.
type damage struct {
	objects map[string]bool
	// traceless are those of them of which no piece is left.
	traceless map[string]bool
	// journal: a part of the metadata journal is gone, and no metadata store has its changes.
	journal bool
}

// assessDamage compares the devices with what they will hold after the restore.
func (r *run) assessDamage() damage {
	found := r.surveyDevices()
	before := found.stripes()
	for _, im := range r.images {
		if !found.sealedSince(im.server, r.imageTime) {
			r.failf("the case shows too little: %s has sealed no new segment since the image", im.server.name)
		}
		if r.parts.has(device) && !im.device.drained {
			var err error
			found[im.device], err = readDevice(im.path(pathsOf(device, im.device)[0]))
			r.must(err)
		}
	}
	after := found.stripes()

	lost := damage{objects: map[string]bool{}, traceless: map[string]bool{}}
	current := currentStripes(before)
	for _, o := range r.model.stored() {
		if len(current[o.key]) == 0 {
			r.failf("before the restore, no device has a piece of %s", o.key)
		}
		for _, s := range current[o.key] {
			if !s.readable() {
				r.failf("before the restore, the devices have only %d pieces of a stripe of %s", len(s.pieces), o.key)
			}
			if !after[s.Stripe].readable() {
				lost.objects[o.key] = true
			}
		}
		lost.traceless[o.key] = !slices.ContainsFunc(current[o.key], func(s stripe) bool { return len(after[s.Stripe].pieces) > 0 })
	}
	if r.parts.has(metadata) && r.restored == len(r.servers) {
		for id, s := range before {
			lost.journal = lost.journal || id.IsJournal() && s.readable() && !after[id].readable()
		}
	}
	r.notef("the restore destroys the objects %v; a part of the journal: %t", lost.objects, lost.journal)
	return lost
}

// missingPieces names an object that has less redundancy on the devices than its erasure code gives it.
func (r *run) missingPieces() error {
	current := currentStripes(r.surveyDevices().stripes())
	for _, o := range r.model.stored() {
		if len(current[o.key]) == 0 {
			return fmt.Errorf("no device has a piece of %s", o.key)
		}
		for _, s := range current[o.key] {
			if !s.complete() {
				return fmt.Errorf("the devices have %d of the %d pieces of stripe %x of %s", len(s.pieces), s.K+s.M, s.Stripe, o.key)
			}
		}
	}
	return nil
}
