// Package row is the format of the metadata rows that hold buckets, objects
// and multipart uploads: which key a row has, on which shard it lies, and what
// its value means. Nothing else in the system knows these bytes.
//
// # Slots
//
// A bucket is cut into S slots, 1 ≤ S ≤ 64, when it is made; see Partitions for later. A key of the
// bucket lies in slot xxh3(bucket id ‖ key) mod S. Slot i lies on the metadata
// shard Bucket.slots[i], which is chosen at creation as
//
//	(xxh3(bucket id) + i) mod (number of shards)
//
// and written down, so that adding shards moves no bucket. All rows about one
// key lie in one slot; a mini-transaction never leaves a slot. The two
// exceptions are named below: directory rows (shard 0) and trash rows (per
// shard, format in daemon/meta/trash).
//
// # Keys
//
// The first byte says what the row is. Numbers are big-endian, so that byte
// order is numeric order. H stands for the 18-byte header of every row but the
// directory's:
//
//	offset  size  header H
//	     0     1  kind
//	     1    16  bucket id
//	    17     1  slot
//
//	kind  key                                     value     where
//	'b'   'b' name                                Bucket    shard 0
//	'B'   'B' bucket(16)                          Bucket    shard 0; see AccessOf
//	'm'   H                                       Marker    open marker
//	'n'   H                                       Marker    closed marker
//	'c'   H counter(1)                            counter   8 bytes, little-endian
//	'c'   H 'l'                                   limits    of what bytes and objects may count to; see CountLimit
//	'o'   H key 0x00 0x00                         Object    current version
//	'o'   H key 0x00 0x01 ^version(16)            Object    older version
//	'x'   H manifest(16)                          Manifest
//	'u'   H key 0x00 upload(16)                   Upload
//	'p'   H upload(16) part(2)                    Part
//	'd'   H upload(16)                            Done
//	'v'   H mark(1)                               Mark      versioning, lock and lifecycle marks
//	'v'   H 4                                     LifecycleMark
//	'v'   H 5                                     Trimmed
//	'q'   'q' target 0x00 bucket(16) slot(1) key 0x00 id(16)  Event  the key's shard
//	'k'   'k' target 0x00 which(1)                counter   every shard
//	'f'   H feed(8)                               counter   of the changes
//	'f'   H feed(8) number(8)                     Change
//	'r'   H reader                                Subscription
//	'y'   H subscription(8) key                   its reader's own
//	'z'   'z' hour(4) bucket(16) version(16)      Mark      the key's shard
//	'a'   'a' due(8) what(1) bucket(16) slot(1) subject  Agenda  every shard
//	'e'   'e' name                                Lease     every shard
//	'e'   'e' 0x00: see daemon/meta/trash         its own   every shard
//	'e'   see s3gw/internal/metadata/dircache              counter   shard 0
//	'e'   see s3gw/internal/metadata/dirindex              its own   shard 0
//	'w'   'w' 't' bucket(16) key                  Mark      every shard
//	'w'   others: see s3gw/rewrite                its own   every shard
//	'h'   H guard(8)                              Guard     see Partitions
//	'h'   H 0xfe guard(8)                         Copy
//	'h'   H 0xff guard(8)                         Guard     the slot is retired
//	'l'   H guard(8)                              counter   of the redo log
//	'l'   H guard(8) number(8)                    Redo
//	'M'   'M' bucket(16) [partition(4)]           Relocation shard 0
//	'i'   see s3gw/iam/directory                  its own   shard 0
//	'A'   see s3gw/internal/audit/auditlog              its own   shard 0
//	'U'   see s3gw/internal/limits/usage                 its own   shard 0
//	'S'   see s3gw/internal/standby/writegate                  its own   every shard
//	't'   see daemon/meta/trash                   its own   every shard
//	'g'   see daemon/orphan (reports of hosts)    its own   shard 0
//	'j'   see daemon/meta/journal                 its own   every shard
//	's'   see daemon/census (pieces of stripes)   its own   shard 0
//
// The values are the messages of row.proto; each begins with the version of its
// meaning (format = 1), and a reader refuses one that it does not know. A row
// with an extent outside table 0 of the placement groups has format 2, and one with a compressed
// extent format 3.
//
// A key is 1 to 1,024 bytes of UTF-8 and holds no 0x00. The terminator 0x00 therefore
// keeps the byte order of keys ("a" < "a/b" < "a0"), and a scan that collapses
// at the first 0x00 after H sees each key once, at its current version.
//
// Counters: 'o' objects that are current, 'b' their bytes, 'u' uploads that
// are neither completed nor aborted, 'q' bytes of parts, 'v' older versions
// and delete markers, 'w' bytes of older versions, 's' what compression has saved of all versions.
// Each is changed in the transaction that changes what it counts, and is exact.
//
// # Partitions
//
// Once a slot has split or moved, the directory row has format 2 and lists the
// partitions: for each a share of the hash space, a range of keys, a shard, a slot number that
// is unique only there, and a guard. Once a range was divided, the directory row has format 3,
// and a Relocation of such a partition has format 2.
//
// Every read and transaction requires the guard: that its row
// exists or, for guard 0 of a slot as it was created, that it does not. A guard that has
// ceased to hold never holds again. Who is rejected reads the directory row again.
//
// A move has one target and a split two, all in slots of their own. The Relocation row
// passes through phases by compare-and-set, together with the directory row. Each step
// can be repeated by anybody, and is conditional on a row of the shard that it writes:
//
//	PREPARING  the source gets a second guard, under which each transaction appends a
//	           Redo; then the directory names that one
//	COPYING    the first guard is dropped. Each target copies the rows, replays the log
//	           from where it was before, counts its rows, and follows the log and the feed
//	SWITCHING  the second guard is dropped, and requests wait. Each target takes the rest,
//	           the marks, subscriptions and limits, and gets its guard; then the directory
//	           names the targets. A request that has waited half a second does this itself
//	CLEANING   the rows of the source are deleted
//
// While it copies, entry 0 of the log may be a Pace, which asks writers to wait.
//
// A Relocation that begins while the bucket has another is parallel: its key ends with the number of
// its partition, it has format 2, and the directory row has format 3 from then on. No slot is the
// source or a target of two.
//
// A merge is a Relocation with a successor instead of targets, and has format 3. Its source is empty, and the successor is
// the partition next to it, which keeps its slot. SWITCHING drops the source's guard only if it has no log, gives
// the successor a new guard and a closed Copy, and removes the source from the directory row, which has format 4
// from then on. The later partitions get lower numbers, so a bucket has no other Relocation meanwhile.
//
// From COPYING an operator can lead to CANCELLING, which gives the source a guard without
// a log, and DISCARDING. Trash and queue rows stay on the shard where they were written.
// Mark 4 has format 3 under a guard other than 0, so that versions 1 and 2 write nothing.
//
// # Versions
//
// The current version of a key always lies under the suffix 0x00. A point read
// finds it, and a condition on that one row decides every race for the key,
// with or without versioning. Older versions lie behind it, newest first: their
// suffix is 0x01 and the bit-inverted version id, which begins with the time of
// writing. A new version gets an id above that of the version it covers, even
// if the writer's clock lags; the covered row is moved to its own suffix in the
// same transaction. A delete marker is a version like any other.
//
// The null version is a row with null_version set. It sorts by the time of its
// writing like every version. In a bucket that never had versioning it is the
// only row of the key and always current. Once a newer version covers it, the
// current row's null_at says under which id it lies, so that it is found, and
// replaced when versioning is suspended, without a scan. Where a key has any
// row, it has a current one: deleting the current version moves the newest of
// the older ones into its place.
//
// Whether versioning is enabled is decided slot by slot, so that a writer whose
// copy of the bucket's record is out of date can do no harm. The mark 0 is there
// once versioning was enabled or suspended for the first time, the mark 1 while
// it is enabled. A transaction requires what it believes: that mark 0 is absent
// (never), that mark 1 is there without mark 2 (enabled), mark 0 without mark 1
// (suspended), or that mark 2 is there (locked: enabled, and object lock).
// If it is refused it reads the marks and decides again. Setting the state
// changes the marks of every slot first and the directory row last; a setting
// that stopped half-way was not acknowledged, and is finished by the next.
//
// # Object lock
//
// The field lock of a version says what keeps it from being deleted: a retention
// until a moment, a legal hold, or both. Whatever would delete or replace a
// version reads this field in the row on whose version its transaction depends,
// so no deletion that was decided before the lock came can be applied after it.
// The moment is judged by the wall clock of the gateway that commits. A delete
// marker on top deletes nothing and is allowed; so is a new version.
//
// Mark 2, once set, stays, and with it mark 0 and the versions: in a bucket with
// object lock every write makes a version, and suspending requires that mark 2
// is absent. The default retention lies in the directory row. A write in a
// locked slot reads it there before it commits, so that it holds for each write
// that begins after it was set.
//
// # Lifecycle
//
// Expiry is driven by an agenda, never by a scan of the bucket. A shard's agenda
// rows are in the order of the time at which they are due, over all buckets; its
// head is what there is to do. A key has at most one agenda row, and the field
// due_ns of its current version says which: it is written, moved and deleted in
// the transactions that write the current version. It says when the key must be
// looked at, not what is to be done: whoever comes looks at all versions of the
// key, judges the rules anew against the rows as they are, deletes what is due
// by transactions that depend on those rows, and enters the next time. To come
// too early or for nothing is harmless. An upload has an agenda row likewise.
//
// The rules lie in every slot: mark 4 holds them, mark 3 is written together with
// it and tells by its version which rules hold. Each write requires the rules
// that it was planned with: that mark 3 is absent (there were never any), or has
// the version that was read. So no write can miss a rule that was set before,
// whatever gateway it goes through. Setting the rules enters one agenda row a
// slot that is due at once, the build: it walks the keys and uploads that were
// there before, in steps, its value says how far it came, and enters each that a
// rule could want. Rules that are removed stay as an empty list.
//
// The agenda of a bucket that is gone is thrown away when it is due. If agenda
// rows are lost, setting the lifecycle again builds them anew. Leases only keep
// two workers from doing the same work twice; correctness needs none.
//
// # Transitions and rewrites
//
// A visit that finds a transition due only enters the key in its shard's transition queue,
// so that copying does not delay expiry. The row names no slot and may lie on any shard. It is
// deleted when no version of the key has anything left to move. A mark 4 with transitions has
// format 3: an older gateway would not plan them.
//
// A rewrite replaces extents of a version by copies of the same stored bytes, and puts the old
// ones on the trash list in the same transaction. A manifest gets a new id. A large object takes
// several transactions; a transition changes its storage class in the first.
//
// # Far dates
//
// Nanoseconds in 64 bits end in 2262, S3's dates in 9999. A retention therefore has its
// exact end in Lock.until, and until_ns saturates: versions 1 and 2 read a lock until
// 2262. A lifecycle action more than 200 years away, or with a date that date_ns cannot
// hold, is stored only in the far_ fields: those versions see no action and delete
// nothing. Due times saturate, which only makes a visit early.
//
// Versions 1 and 2 stored such dates modulo 2^64. That shifts the fraction of a second,
// so readers recover the date from the rows as they are (s3gw/internal/metadata/rowconv/dates.go); one that has
// overflowed and cannot be recovered counts as the end of 9999. Agenda rows with a
// negative time sort last and are due at once.
//
// # Events
//
// What happens to an object and is asked for by a notification of its bucket is a
// queue row, written in the transaction in which it happens. The queue of a target,
// which the operator named, lies on every shard; the rows of a key lie together,
// their ids are version ids (time first), and the version of a row, which is the
// index of its transaction in the shard's log, is its place among the events of the
// key. A row is deleted when the target has acknowledged it, so an event may be sent
// again, but is not lost. It says all that the target is told, and outlives its
// bucket. That a notification was set is told too, by a row without a key of an object
// on the directory's shard.
//
// Two counters go with each queue of a shard, whatever the bucket: 'n' its rows, 'l'
// the events that were not kept: their rule was removed while the target was behind,
// their row was damaged, or a release before version 7 dropped them. Both are exact.
//
// Which notifications a bucket has is in its directory row alone: a gateway follows a
// change within the time for which it keeps that row.
//
// # The change feed
//
// While mark 4 of a slot has a feed, each transaction that changes object rows appends a
// Change (meta.Txn.Append), which has the rows before and after. Every write depends on
// the version of the mark, so none is left out. Such a mark has format 2: a gateway of
// the first release, which would not record its writes, cannot read it and refuses them.
// The mark has format 1 again when the last reader has gone.
//
// Changes are numbered from 1 without gaps, so a reader knows when one is missing. The
// counter is made with the feed and deleted with it. Rows 'f' and 'y' whose id the mark
// does not name are garbage. Nothing depends on either: a reader that finds them gone
// starts again from the object rows.
//
// Mark 5 has the time of the last change that was trimmed, and a Merge that of its source. So a
// reader knows that it has all changes since a later time, even if none from before is left.
//
// # Replicas
//
// A replica keeps the id of its source, so it may come to lie below the current version.
// That transaction writes the current row again, which still decides every race. When
// another cluster has a version deleted, rows 'z' for this hour and the next refuse a
// replica of it that was delayed on its way.
//
// # Extents
//
// The stripes of an object are those of its extents, in order; a zero-byte
// object has none. For an object of etag_parts parts there is one extent a
// part, also for an empty part. More than InlineExtentsMax extents are not kept
// in the object row, which every listing reads, but in a manifest row of their
// own, written and deleted in the same transactions. A manifest is never
// changed, so a reader that finds none reads the object row again.
//
// # Buckets: creation and deletion
//
// Creation puts the open markers (generation 1) of a fresh bucket id, then the
// directory row if the name is free: that is the commit point. A crash before
// it leaves markers of an id that nobody refers to.
//
// Every transaction that adds or changes objects or uploads requires the open
// marker of its slot. Deletion walks the directory row through states, each
// step by compare-and-set, so that anybody who meets it can carry on:
//
//	ACTIVE(g) ──► DELETING(g) ──► DROPPING(g) ──► (no row)
//	    ▲              │ a slot is not empty
//	    └─ g+1 ── REOPENING(g)
//
//	DELETING   for each slot: if 'm' has generation g and the counters 'o' and
//	           'v' are zero, delete 'm' and put 'n' with g; where the row has
//	           spares_uploads = g, the counter 'u' must be zero too
//	REOPENING  for each slot: replace 'm' or 'n' of generation g by 'm' of g+1
//	DROPPING   for each slot: delete 'u' rows, throw the parts that are left on
//	           the trash, delete 'd', 'c', 'r', 'v' and 'n' rows; then delete the
//	           directory row
//
// A marker is only ever changed by a transaction that names the version of the
// row it read, and only if that row is of the generation of the step. So a
// process that slept through a step can neither close a bucket that lives nor
// open one that is gone. A PUT that finds its marker gone helps the step to its
// end and then fails with "no such bucket" or starts over.
//
// # Settings
//
// What is configured for a bucket as a whole lies in its directory row, in the
// field settings: one change of it is one compare-and-set, and it goes with the
// bucket. A name without an entry is not configured.
//
// The setting "compression" is "zstd" or "off". It stays once it is there, and gives
// the row format 4.
//
// # Access
//
// Who owns a bucket, a version or an upload is the canonical id of an account.
// The grants of a version lie in its field acl, those of a bucket among its
// settings; the text is the gateway's (s3gw/s3, acl.go). A copy and a new
// version take no grants along.
//
// # Uploads
//
// Parts are numbered 1 to 10,000. A part row names the upload but not the key,
// so that 10,000 of them fit one transaction whatever the length of the key.
// Complete requires the version of the upload row and of every part that it
// takes, and deletes them; Abort deletes the upload row. Both leave a Done row
// in the same transaction. Part rows that remain (not listed, or written by a
// call that raced) are unreachable from then on: they are moved to the trash at
// once, and again when the Done row is removed after DoneKeep, so that a crash
// in between costs space for a bounded time only.
//
// An object of parts has the checksum that its upload asked for, made from those of
// the parts; where it asked for none, CRC64NVME. For that a part has the field
// crc64nvme, whatever its client sent. A part from before that field has none, and then
// neither has the object.
//
// # Encryption
//
// The content of an object with encryption set is stored sealed, in the form of
// ashlar/s3gw/sse: each extent is one stream, whose salt stands in salts, and is
// longer than its content. The fields bytes, ETag and checksum are about the
// content; extents are about what is stored. The data key is in the object's and
// the upload's row, sealed, and bound to bucket id and key. The entity tags of
// SSE-C and SSE-KMS are masked with it.
//
// # Compression
//
// An extent that was written with compression has its content's length in content_bytes. If plain_bytes is
// less, it holds a stream of ashlar/s3gw/internal/objectdata/compress, which is then sealed like any content. Otherwise
// nothing has shrunk: it is stored as without compression, its row keeps its format, and the two numbers only
// spare it a second attempt. The extents of one object may differ in this. The index of a stream's blocks is
// at its end, so a row grows by two numbers a part.
//
// A conversion is a rewrite that compresses or decompresses extents. They get other lengths and new salts,
// and the data key stays.
//
// # If the index is lost
//
// These rows are the namespace. They live in the log of their shard's replicas
// (daemon/meta/replica). If all replicas of a shard are lost, the pieces on the
// disks still name bucket id, key, part and offset of every stripe (ashlar.Owner):
// the content and the keys can be found again; ETags of multipart objects,
// attributes and checksums cannot.
package row

//go:generate sh -c "cd ../../.. && protoc --plugin=protoc-gen-go=$(go tool -n protoc-gen-go) --go_out=. --go_opt=paths=source_relative s3gw/store/row/row.proto"
