package inspect

import (
	"bytes"
	"cmp"
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"
)

// journalWrite ends the id of every stripe of the metadata journal.
const journalWrite = "journal!"

// Defaults of VerifyOptions.
const (
	MemoryBytesDefault = 1 << 30
	// SettleDefault covers the last pieces of a stripe that is being written.
	SettleDefault = 40 * time.Second
)

const (
	pieceBytes = 40 // of a piece in memory
	// ownersMax bounds the stripes at their limit whose owners are read, asksMax those that
	// the rows are asked about at once, namedMax those that are named.
	ownersMax = 10_000
	asksMax   = 32
	namedMax  = 100
	// looksMax bounds how often stripes that keep changing are read again.
	looksMax = 5
)

// VerifyOptions say how Verify works.
type VerifyOptions struct {
	// MemoryBytes bounds what is kept of the records at a time, 40 bytes of each. With
	// more records their lists are read several times. Zero means the default.
	MemoryBytes int64
	// Settle is how old a stripe must be before a missing piece counts. Zero means the default.
	Settle time.Duration
	// Part: not all disks of the cluster are given, so that missing pieces tell nothing.
	Part bool
	// Refers reports for each stripe whether a row of the metadata refers to it. Nil:
	// nobody knows the rows.
	Refers func(context.Context, []Stripe) ([]bool, error)
	// Decrypt returns the stripes, in order, with the owners decrypted for which there is a key. Nil: there is none.
	Decrypt func(context.Context, []Stripe) ([]Stripe, error)
	// Progress is told after each segment.
	Progress func(read, segments int)
}

// Stripe is a stripe and its owner, as its records name it.
type Stripe struct {
	ID, Bucket [16]byte
	Key        string
	Part       uint32
	Offset     uint64 // in the object or part
	// NamesKey, if not zero, is the id of the key with which Bucket and Key are encrypted.
	NamesKey uint32
}

// Code is an erasure code.
type Code struct{ K, M uint8 }

// Pieces is the number of pieces of a stripe.
func (c Code) Pieces() int { return int(c.K) + int(c.M) }

func (c Code) String() string { return fmt.Sprintf("%d+%d", c.K, c.M) }

// verifier is one run of Verify.
type verifier struct {
	opt    VerifyOptions
	disks  []*disk
	wholes chan struct{} // wholeMax tokens

	mu         sync.Mutex // guards what follows while the disks are read
	damaged    map[place]bool
	unreadSeen map[string]bool
	codes      []Code
	records    int
	read       int // segments
	segments   int
	result     *Verification
}

// Verify reads every record of the devices, checks its checksums, and counts the pieces
// that each stripe has. The disks may be in use. It reads
//
//	every segment once, for the checksums
//	the lists of records, for what is not deleted; only then is it known what counts
//	the lists again, for stripes that lacked something: by now they may be complete, or gone
//
// What cannot be read is in the result; an error means that there is no result.
func Verify(ctx context.Context, devices []string, opt VerifyOptions) (*Verification, error) {
	began := time.Now()
	opt.MemoryBytes = cmp.Or(opt.MemoryBytes, MemoryBytesDefault)
	opt.Settle = cmp.Or(opt.Settle, SettleDefault)
	disks, failed, err := openDisks(devices)
	defer func() {
		for _, d := range disks {
			d.file.Close()
		}
	}()
	if err == nil && len(disks) == 0 {
		err = errors.Join(append(failed, errors.New("inspect: no disk can be read"))...)
	}
	if err != nil {
		return nil, err
	}
	v := &verifier{
		opt: opt, disks: disks, wholes: make(chan struct{}, wholeMax), damaged: map[place]bool{}, unreadSeen: map[string]bool{},
		result: &Verification{Part: opt.Part, Disks: len(disks), DamagedOn: map[string]uint64{}},
	}
	for _, err := range failed {
		v.result.UnreadDevices++
		v.result.Problems = note(v.result.Problems, err.Error())
	}
	for _, d := range disks {
		v.segments += d.log.Segments
	}
	if err := v.all(func(number int) error { return v.checksums(ctx, number) }); err != nil {
		return nil, err
	}
	// Stripe ids are evenly spread, so equal ranges of them hold about as many records.
	ranges := max(1, int((int64(v.records)*pieceBytes+opt.MemoryBytes-1)/opt.MemoryBytes))
	for n := range ranges {
		if err := v.within(ctx, n, ranges); err != nil {
			return nil, err
		}
	}
	v.result.Seconds = time.Since(began).Seconds()
	v.result.setStatus()
	return v.result, nil
}

// all does something for every disk at once.
func (v *verifier) all(do func(number int) error) error {
	errs := make([]error, len(v.disks))
	var wg sync.WaitGroup
	for i := range v.disks {
		wg.Go(func() { errs[i] = do(i) })
	}
	wg.Wait()
	return errors.Join(errs...)
}

// within counts the stripes of one of so many equal ranges of ids.
func (v *verifier) within(ctx context.Context, n, ranges int) error {
	all, err := v.survey(ctx, v.records/ranges, func(_ *disk, r *Record) bool {
		return int(uint64(r.Stripe[0])<<24|uint64(r.Stripe[1])<<16|uint64(r.Stripe[2])<<8|uint64(r.Stripe[3]))*ranges>>32 == n
	})
	if err != nil {
		return err
	}
	var again [][16]byte
	var needed []bool // parallel to again: whether the stripe's owner must be read
	v.stripes(all, func(f found) {
		if string(f.stripe[8:]) == journalWrite {
			v.result.journal(f)
			return
		}
		if f.has == f.code.Pieces() && f.damaged == 0 || v.opt.Part {
			v.result.count(f)
			return
		}
		again, needed = append(again, f.stripe), append(needed, f.needed())
	})
	if len(again) == 0 {
		return nil
	}
	all = nil
	return v.look(ctx, again, needed)
}

// look counts the stripes that lacked pieces in the first pass; needed marks those that can lose no
// more. A stripe that was just written or deleted is read again, because that may still be in
// progress.
func (v *verifier) look(ctx context.Context, again [][16]byte, needed []bool) error {
	owners := map[[16]byte]Stripe{}
	for n := 1; len(again) > 0; n++ {
		changed := map[[16]byte]int64{} // when a record was last written, tombstones included
		var mu sync.Mutex
		all, err := v.survey(ctx, 0, func(d *disk, r *Record) bool {
			i, ok := slices.BinarySearchFunc(again, r.Stripe, func(a, b [16]byte) int { return bytes.Compare(a[:], b[:]) })
			if !ok {
				return false
			}
			mu.Lock()
			defer mu.Unlock()
			if _, known := owners[r.Stripe]; needed[i] && !r.Tombstone && !known && len(owners) < ownersMax {
				if o, ok := d.owner(r); ok && o.Bucket != [16]byte{} { // a salvaged piece may lack its owner
					owners[r.Stripe] = o
				}
			}
			changed[r.Stripe] = max(changed[r.Stripe], r.Written)
			return true
		})
		if err != nil {
			return err
		}
		now := time.Now()
		again, needed = nil, nil
		var settled []found
		v.stripes(all, func(f found) {
			switch young := now.Sub(time.Unix(0, changed[f.stripe])) < v.opt.Settle; {
			case !young || f.has == f.code.Pieces() && f.damaged == 0:
				settled = append(settled, f)
			case n == looksMax:
				v.result.Young++
			default:
				again, needed = append(again, f.stripe), append(needed, f.needed())
			}
		})
		if err := v.countLacking(ctx, settled, owners); err != nil {
			return err
		}
		if len(again) > 0 {
			select {
			case <-time.After(v.opt.Settle):
			case <-ctx.Done():
				return ctx.Err()
			}
		}
	}
	return nil
}

// countLacking counts the stripes that lack pieces, and separately those that nothing refers to.
func (v *verifier) countLacking(ctx context.Context, all []found, owners map[[16]byte]Stripe) error {
	var needed []found
	for _, f := range all {
		if f.needed() {
			needed = append(needed, f)
		} else {
			v.result.count(f)
		}
	}
	for some := range slices.Chunk(needed, asksMax) {
		v.decrypt(ctx, some, owners)
		var ask []Stripe
		for _, f := range some {
			if o, ok := owners[f.stripe]; ok && o.NamesKey == 0 { // no row would be found for an encrypted one
				ask = append(ask, o)
			}
		}
		refers := map[[16]byte]bool{}
		if v.opt.Refers != nil && len(ask) > 0 {
			told, err := v.opt.Refers(ctx, ask)
			if err != nil || len(told) != len(ask) {
				v.result.Problems = note(v.result.Problems, fmt.Sprintf("the metadata does not tell what refers to stripes: %v", err))
				v.opt.Refers = nil
			} else {
				v.result.RowsAsked = true
				for i, yes := range told {
					refers[ask[i].ID] = yes
				}
			}
		}
		for _, f := range some {
			yes, known := refers[f.stripe]
			v.result.limit(f, owners[f.stripe], yes, known)
		}
	}
	return ctx.Err()
}

// decrypt replaces the encrypted owners of some stripes, as far as it can.
func (v *verifier) decrypt(ctx context.Context, some []found, owners map[[16]byte]Stripe) {
	var ask []Stripe
	for _, f := range some {
		if o := owners[f.stripe]; o.NamesKey != 0 {
			ask = append(ask, o)
		}
	}
	if v.opt.Decrypt == nil || len(ask) == 0 {
		return
	}
	told, err := v.opt.Decrypt(ctx, ask)
	if err != nil {
		v.result.Problems = note(v.result.Problems, fmt.Sprintf("the cluster does not decrypt the owners of stripes: %v", err))
		v.opt.Decrypt = nil
		return
	}
	for _, o := range told {
		owners[o.ID] = o
	}
}

// note adds a line to a list that is for people: the first are enough.
func note(list []string, line string) []string {
	if len(list) < namedMax {
		list = append(list, line)
	}
	return list
}

func hexOf(id [16]byte) string {
	if id == [16]byte{} {
		return ""
	}
	return hex.EncodeToString(id[:])
}
