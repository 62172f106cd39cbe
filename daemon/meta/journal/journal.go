// Package journal is the format in which the metadata is kept on the data disks.
//
// The journal consists of ordinary stripes with a reserved owner (ashlar.JournalBucket) and
// write id (ashlar.JournalWrite). The owner's key names a stream:
//
//	shard-3/SESSION/changes        what changed; Owner.Part numbers the stripes from 0
//	shard-3/SESSION/checkpoint-N   all rows, as they were before stripe N of those changes
//	map/SESSION/EPOCH              the cluster map, as placement/wire.Map
//
// The journal omits some rows, such as leases and reports; see Covers.
//
// A session is one leader's run of writes for one shard. Its number, in hexadecimal, is above that of
// the session before. It follows the clock, so that no two histories of a shard use the same one. Each
// stripe names the session that its own continues, and up to which stripe. A reader starts with the
// newest session and follows these links, so it ignores what a deposed leader or an abandoned history
// wrote. Old rows cannot follow the links forward, so a session also writes a stripe without rows under a
// name that they can derive: the number of the session before, plus SuccessorOffset.
//
// A record takes one or more stripes. A checkpoint and a map are one record each, laid out as
// one extent. A record of changes has every row that the log entries after From and up to To may
// have written, as it was at To.
//
// Package daemon/internal/journaling writes the journal, and explains the order of the steps. Package
// tools/internal/recovery/journalread reads it.
//
// # Lineage
//
// If all replicas of a shard are restored from old copies while the newer journal is offline, the shard
// continues from the old rows. It then has two histories. To recognize the other one later, each session
// adds a Handover to the Lineage, a row of the shard: the session before, the log entry at which that
// ended, and its own number. A disk or a replica is of another history if it has a session between those
// two, or more of the earlier one (Handover.Skips). The shard then stops until a recovery joins the two.
// A recovery abandons only what it has seen, its Horizon. A shard's first Handover starts at a session that
// never ran, so it skips the sessions of a forgotten shard with the same number.
//
// # Witness
//
// A shard whose responses wait for the journal keeps one more stripe, shard-3/witness. Its leader
// deletes it before it responds without the journal: when the shard has gained replicas, or when the disks
// are full and a delete is the only record that it can leave. A recovery concludes that the journal has every
// acknowledged change if the last record has flag 4 (see Stripe below) and the witness exists. An offline disk
// may keep its copy, so the witness counts only if no disk that the recovery reads lacks its own.
//
// # Bypass markers
//
// All copies of the witness may be offline, and repair restores deleted copies from one that is left. So before
// it responds without the journal, the leader also writes a stripe without rows to shard-3/SESSION/bypass. A full
// disk accepts it like a tombstone. Its Owner.Part is the first stripe of the record that the session has yet to
// write. That record may lack acknowledged changes, and any later one has them. So the witness counts only if the
// journal's last record is later than all markers. Versions 1 to 5 wrote none. Deletes
// also continue if no disk accepts the marker.
//
// # Revocations on full disks
//
// A recovery must not undo a revocation that has bypassed the journal. So the leader of shard 0 writes records of one
// stripe, which a full disk accepts like bypass markers. Owner.Part numbers those of a session together.
//
//	shard-0/SESSION/access/bypass         the rows of DecidesAccess that have changed since the journal's end, as at To
//	shard-0/SESSION/certificates/bypass   the revoked certificates of the cluster map of epoch To, as JSON
//
// A reader applies the rows after the journal's last record, unless that is of a later session or has reached To. It
// adds the certificates to any map. Version 6 stores these records, and ignores them.
//
// # Restore markers
//
// Each history that a restore or a recovery begins adds a stripe without rows to shard-3/restores.
// Their names are predictable, so metadata from before the restore can look for the next one. They are
// numbered like changes, and never deleted. The history also writes such a stripe to shard-3/run-ID,
// where ID is the run of the restore. Metadata from during the restore looks for that. A reader ignores both kinds.
//
// # Stripe
//
// Numbers are little-endian.
//
//	offset  size  meaning
//	     0     1  version, 1
//	     1     1  flags: 1 first stripe of its record, 2 last stripe, 4 its writer keeps the witness
//	     2     4  CRC-32C of the owner's key, part (4) and offset (8), and of all that follows
//	     6    16  cluster id
//	    22     8  the session that this one continues; 0 if it begins a history
//	    30     4  the number of that session's stripes of changes that count
//	    34     8  From, a log index
//	    42     8  To
//	    50     8  time at which the state was read, in nanoseconds since 1970
//	    58     …  bytes of the record
//
// While the cluster map hides names, the stripes of changes, checkpoints and maps have version 2. Only the bytes
// of the record are encrypted, so the header can be verified and compared without the key. The checksum also
// covers version and flags, after the owner. Witnesses, markers and the stripes that show a successor keep
// version 1: they hold no record, and must have the same bytes in every history.
//
//	58     4  id of the names key
//	62    16  tag; the label is the owner's key, part and offset, and bytes 0 to 1 and 6 to 61
//	78     …  bytes of the record, encrypted (package internal/namekey)
//
// The versions can alternate within a session. A stripe whose key is missing is neither damaged nor absent.
//
// # Rows
//
// Checkpoints and changes are rows in ascending order of their keys. A row is the length of its
// key, the length of its value plus one (both uvarints), the key and the value. Zero in place of
// the second number means that the row does not exist. A row may span stripes.
package journal

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"strconv"
	"strings"
	"time"

	"ashlar"
	"ashlar/internal/namekey"
)

// Kind says what a stream holds.
type Kind uint8

// The kinds of streams.
const (
	Changes Kind = iota
	Checkpoint
	Map
)

// Stream names the stripes that share an owner's key.
type Stream struct {
	Kind Kind
	// Shard is 0 for a map, which the leader of that shard writes.
	Shard   ashlar.ShardID
	Session uint64
	// Number is N of a checkpoint and the epoch of a map.
	Number uint64
}

// Key returns the key of the stream's owner.
func (s Stream) Key() string {
	switch s.Kind {
	case Checkpoint:
		return fmt.Sprintf("shard-%d/%016x/checkpoint-%d", s.Shard, s.Session, s.Number)
	case Map:
		return fmt.Sprintf("map/%016x/%d", s.Session, s.Number)
	}
	return fmt.Sprintf("shard-%d/%016x/changes", s.Shard, s.Session)
}

// WitnessKey returns the key of the owner of a shard's witness. It names no Stream.
func WitnessKey(shard ashlar.ShardID) string { return fmt.Sprintf("shard-%d/witness", shard) }

// BypassKey returns the key of the owner of a session's bypass markers. It names no Stream.
func BypassKey(shard ashlar.ShardID, session uint64) string {
	return fmt.Sprintf("shard-%d/%016x/bypass", shard, session)
}

// ParseBypassKey returns the changes of the session that BypassKey was given. It is false for any other key.
func ParseBypassKey(key string) (Stream, bool) {
	session, ok := strings.CutSuffix(key, "/bypass")
	if !ok {
		return Stream{}, false
	}
	return ParseKey(session + "/changes")
}

// RestoreKey returns the key of the owner of a shard's restore markers. It names no Stream.
func RestoreKey(shard ashlar.ShardID) string { return fmt.Sprintf("shard-%d/restores", shard) }

// ParseKey is the inverse of Key. It is false for any other key.
func ParseKey(key string) (Stream, bool) {
	words := strings.Split(key, "/")
	if len(words) != 3 {
		return Stream{}, false
	}
	// A number that does not parse stays zero. Key then differs from the input, which rejects it.
	shard, _ := strconv.ParseUint(strings.TrimPrefix(words[0], "shard-"), 10, 32)
	s := Stream{Shard: ashlar.ShardID(shard)}
	s.Session, _ = strconv.ParseUint(words[1], 16, 64)
	s.Number, _ = strconv.ParseUint(strings.TrimPrefix(words[2], "checkpoint-"), 10, 64)
	switch {
	case words[0] == "map":
		s.Kind = Map
	case words[2] != "changes":
		s.Kind = Checkpoint
	}
	return s, s.Key() == key
}

// HeaderBytes is the length of an encoded Header.
const HeaderBytes = 58

// The offsets in a stripe of versionEncrypted.
const (
	tagAt       = HeaderBytes + 4
	encryptedAt = tagAt + namekey.TagBytes
)

// RecordAt returns the offset of the record's bytes in a stripe that is encrypted with a key, or with nil is not.
func RecordAt(key *namekey.Key) int {
	if key == nil {
		return HeaderBytes
	}
	return encryptedAt
}

// ErrNoKey is in the error for a stripe that is intact, but encrypted with a key that the reader lacks.
var ErrNoKey = errors.New("it is encrypted with a names key that is not available")

const (
	version          = 1
	versionEncrypted = 2

	flagFirst     = 1
	flagLast      = 2
	flagWitnessed = 4
)

// Header begins every stripe. The package comment describes its fields.
type Header struct {
	First, Last bool
	Witnessed   bool
	Cluster     ashlar.ClusterID
	Parent      uint64
	ParentEnd   uint32
	From, To    uint64
	Time        time.Time
}

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// checksum covers the owner too, so that a stripe that is read under another name fails.
func checksum(owner ashlar.Owner, stripe []byte) uint32 {
	return crc32.Update(crc32.Checksum(nameOf(owner, stripe), castagnoli), castagnoli, stripe[6:])
}

// nameOf returns what checksum and tag cover before byte 6 of a stripe.
func nameOf(owner ashlar.Owner, stripe []byte) []byte {
	name := binary.LittleEndian.AppendUint32([]byte(owner.Key), owner.Part)
	name = binary.LittleEndian.AppendUint64(name, owner.Offset)
	if stripe[0] == versionEncrypted {
		name = append(name, stripe[:2]...)
	}
	return name
}

func labelOf(owner ashlar.Owner, stripe []byte) []byte {
	return append(nameOf(owner, stripe), stripe[6:tagAt]...)
}

// Seal fills the first HeaderBytes of a stripe whose other bytes are final.
func (h Header) Seal(owner ashlar.Owner, stripe []byte) { h.SealWith(nil, owner, stripe) }

// SealWith fills the first RecordAt(key) bytes of a stripe, and encrypts the others in place unless key is nil.
// The same arguments give the same bytes.
func (h Header) SealWith(key *namekey.Key, owner ashlar.Owner, stripe []byte) {
	stripe[0], stripe[1] = version, 0
	if h.First {
		stripe[1] |= flagFirst
	}
	if h.Last {
		stripe[1] |= flagLast
	}
	if h.Witnessed {
		stripe[1] |= flagWitnessed
	}
	copy(stripe[6:], h.Cluster[:])
	binary.LittleEndian.PutUint64(stripe[22:], h.Parent)
	binary.LittleEndian.PutUint32(stripe[30:], h.ParentEnd)
	binary.LittleEndian.PutUint64(stripe[34:], h.From)
	binary.LittleEndian.PutUint64(stripe[42:], h.To)
	binary.LittleEndian.PutUint64(stripe[50:], uint64(h.Time.UnixNano()))
	if key != nil {
		stripe[0] = versionEncrypted
		binary.LittleEndian.PutUint32(stripe[HeaderBytes:], key.ID())
		tag := key.Seal(labelOf(owner, stripe), stripe[encryptedAt:])
		copy(stripe[tagAt:], tag[:])
	}
	binary.LittleEndian.PutUint32(stripe[2:], checksum(owner, stripe))
}

// IndexOf returns Header.To from the first HeaderBytes of a stripe, which it cannot verify. It is 0
// for another format.
func IndexOf(header []byte) uint64 {
	if header[0] != version && header[0] != versionEncrypted {
		return 0
	}
	return binary.LittleEndian.Uint64(header[42:])
}

// Open verifies a stripe and returns its header and the bytes of its record. Keys may have nil entries.
// Kinds: Corrupt, and Invalid for a newer format or with ErrNoKey.
func Open(owner ashlar.Owner, stripe []byte, keys ...*namekey.Key) (Header, []byte, error) {
	h, err := Verify(owner, stripe)
	if err != nil {
		return Header{}, nil, err
	}
	if stripe[0] == version {
		return h, stripe[HeaderBytes:], nil
	}
	id := binary.LittleEndian.Uint32(stripe[HeaderBytes:])
	for _, key := range keys {
		if key == nil || key.ID() != id {
			continue
		}
		// The checksum has matched, so a wrong tag is no damage: another key has the same id.
		if record, ok := key.Open(labelOf(owner, stripe), stripe[encryptedAt:], namekey.Tag(stripe[tagAt:])); ok {
			return h, record, nil
		}
	}
	return Header{}, nil, ashlar.E("journal: read", owner.Key, ashlar.Invalid, fmt.Errorf("%w (id %08x)", ErrNoKey, id))
}

// Verify is Open for the header alone, which needs no key.
func Verify(owner ashlar.Owner, stripe []byte) (Header, error) {
	const op = "journal: read"
	if len(stripe) > 0 && stripe[0] > versionEncrypted {
		return Header{}, ashlar.E(op, owner.Key, ashlar.Invalid, fmt.Errorf("format version %d needs a newer release of ashlar", stripe[0]))
	}
	complete := len(stripe) >= HeaderBytes && stripe[0] == version || len(stripe) >= encryptedAt && stripe[0] == versionEncrypted
	if !complete || binary.LittleEndian.Uint32(stripe[2:]) != checksum(owner, stripe) {
		return Header{}, ashlar.E(op, owner.Key, ashlar.Corrupt, errors.New("a stripe does not match its checksum"))
	}
	return Header{
		First:     stripe[1]&flagFirst != 0,
		Last:      stripe[1]&flagLast != 0,
		Witnessed: stripe[1]&flagWitnessed != 0,
		Cluster:   ashlar.ClusterID(stripe[6:22]),
		Parent:    binary.LittleEndian.Uint64(stripe[22:]),
		ParentEnd: binary.LittleEndian.Uint32(stripe[30:]),
		From:      binary.LittleEndian.Uint64(stripe[34:]),
		To:        binary.LittleEndian.Uint64(stripe[42:]),
		Time:      time.Unix(0, int64(binary.LittleEndian.Uint64(stripe[50:]))).UTC(),
	}, nil
}
