// Package journalread reads the metadata journal from the pieces on a set of disks. It needs no
// cluster map and no running service, and writes nothing to the disks.
//
// Package daemon/meta/journal defines the format, and daemon/internal/journaling explains the terms.
// In short, a shard's journal is a checkpoint with all its rows, and records with the rows that
// changed afterwards. Each leader writes under a session number of its own.
//
// # The steps of a read
//
//  1. The caller passes every piece that it finds to Set.Add. Each piece names its owner, so the Set
//     can group the pieces into stripes, and those into the streams of each session, without an index.
//  2. Set.Maps decodes the cluster maps, newest first.
//  3. Set.Shard walks back from a shard's newest session until it finds a checkpoint that can be read (shard.go).
//     Each session names the one that it continues, and how many of that one's stripes count. The walk follows
//     these links, so it ignores what a deposed leader wrote afterwards. It uses the history before a restore only
//     if the newer one has no usable checkpoint (Shard.Superseded).
//  4. It then reads the changes after that checkpoint, and checks that their log indexes form a chain. An
//     incomplete last record is left out. Any other record that cannot be read is a Gap, unless a later one covers
//     its log indexes. If all pieces of the last records are lost, the journal looks intact and only ends earlier.
//     The Shard says up to which time it is complete.
//  5. Shard.Rows sorts the changes by key (sorter.go), and merges them with the checkpoint, which is
//     sorted already. The latest change of a key wins. Changes after a gap are applied only on request:
//     the result is newer, but is no state that the shard ever had.
//
// Steps 3 and 4 verify every byte that step 5 uses, so the journal is read twice. In return, the caller
// can report all damage and ask the operator before it changes anything.
//
// # When the journal is not enough
//
// If the checkpoint or some changes are lost, an old replica may still have them. Set.After uses its
// rows in place of the checkpoint. Without one, Set.Remains gives the rows that the remaining changes
// wrote (replica.go).
//
// The disks can hold two histories of a shard, if it has served from restored rows. Set.Shard reads the
// one with the newest session. The methods in histories.go select and read the other.
//
// # Encryption
//
// NewSet takes the names keys. A record that none of them decrypts fails the read, instead of becoming a Gap
// (keys.go). Set.Reach and Set.Seen read only headers, and need no key.
//
// # Memory
//
// Memory grows with the number of pieces, not with their bytes. A few stripes are read ahead, and the
// changes are sorted in a temporary file.
package journalread
