// Package importer implements `ashlar import`, which copies buckets with their versions and settings
// from any S3 store, or the files of a directory, into Ashlar.
//
// An operator runs the import many times while applications still write to the source, and once more
// as the cut-over. That last one is the final run. Only it removes the objects that the source has
// deleted. The source receives only GET and HEAD.
//
// Copying is the easy part. Most of the package deals with three facts:
//
//   - A run can be killed at any moment, so every step must be safe to repeat.
//   - Clients and other imports write to the destination too, and their data must never be touched.
//   - A wrong URL, a wrong key, a missing drive or an incomplete listing looks like a deletion at the
//     source, while the destination may by then have the only copy.
//
// # What is stored
//
// A run keeps no list of what it has copied. It compares the listings of both sides, so the next run
// continues wherever this one stopped. Three things at the destination make that possible:
//
//   - The id of a copy is its original's time, followed by a hash of the original's id, ETag and time.
//     So copies sort as their originals do, and a repeated write creates no second version.
//   - Each copy has a mark, which names its source. The gateway compares marks in every replacement
//     and removal, so an import can change only what the same source brought.
//   - Each bucket has a record for each of its sources. It says how to recognize the source, which
//     settings the source brought, and whether a run is writing or was interrupted.
//
// # The steps of a run
//
// [Import.Run] takes these steps. The first three change nothing at the destination, so a mistake in
// the command is harmless.
//
//  1. Plan (planRun). The run identifies the source, and compares it with the records. A final run also
//     lists both sides and names each version that it will remove. That list is kept in a temporary
//     file, so that memory does not grow with the number of objects.
//  2. Check the guards (passGuards). A guard is a reason to doubt the source, such as a new deployment
//     id or the loss of half a bucket. It stops the run until the operator passes its code. The code is
//     a digest of what the guard showed, so it accepts nothing that has changed since.
//  3. Ask the operator (ask), if the run will remove something, also a setting, or if a final run will replace
//     objects. Without a terminal, the command does not ask.
//  4. Import the identities (Options.Identities). They precede the objects, so that a key which the
//     source has revoked cannot read what this run copies.
//  5. Copy (bucket.copy). A missing bucket is created together with its record, so that no interruption
//     leaves one that seems to be a client's. Objects keep their old times, so a lifecycle rule could expire
//     them at once, and an outdated policy could expose them. The run therefore applies the Deny statements of
//     the source's policy and deactivates imported rules before it writes a version. It then walks both listings
//     key by key, and sends the missing versions, the newest first, so that an old one never appears as current.
//  6. Remove (remove), in a final run only, and only after all buckets were copied. A bucket whose copy
//     failed is left out. Each planned key is read from both sides again, and a version goes only if
//     the plan named it and the source still lacks it. The oldest goes first, so that none of them
//     becomes current.
//  7. Check (bucket.complete). A listing can skip entries where a page ends, so the source is listed
//     again with other requests and another page size. What the copy missed is imported now. A key
//     fails if clients would get something else than at the source.
//  8. Install the settings other than versioning and object lock (completeSettings), now that the run knows which
//     versions they will reach. Only a final run activates lifecycle rules. The policy is last, because it may deny
//     the import.
//  9. Finish. The run identifies the source once more, and fails if it has changed. It then marks its undo
//     buckets as finished, and deletes the expired ones of earlier runs.
//
// Steps 5 and 7 each walk the keys of a bucket, and the code calls them its first and its last pass. A run
// that is not final takes steps 5, 7 and 8 for one bucket after the other. The only versions that it removes
// are delete markers of lifecycle rules that hide an imported object. A dry run makes all its predictions in
// step 5, where it reads the listings of step 7 too.
//
// A failed key or bucket is reported as a [Notice], and the run continues. Only an error that would
// repeat for everything, such as a store that is offline, ends it.
//
// # Why a removal is safe
//
// Absence needs proof. A key of an existing bucket is absent only if two listings lack it and a GET returns the
// error document NoSuchKey. If the key still exists, a noncurrent version is absent if repeated listings lack it;
// no GET confirms that. A setting is absent only if the source says so in an S3 document, because a proxy's error
// page or an empty response proves nothing (absence.go has the exceptions for particular stores).
//
// A URL can lead to another store at any moment. So a run identifies the source again after the question, before it
// replaces or removes objects, and at its end. It does not compare the list of buckets if the source is a
// directory, or if the access key may not list them.
//
// Before a final run removes or replaces something, it copies it into an undo bucket, unless that is turned off:
// first the data, then an entry that describes it. Whatever is gone thus has a complete entry, wherever the run was
// interrupted. [Import.Undo] applies these entries, and needs no source. A run that is not final does the same for
// what it replaces if it may be reading another store, or an outdated copy of the source.
//
// # Imports that run at once
//
// One source's permissions and lifecycle rules must not reach what another has yet to copy. There is no
// lock. A run that copies first records that, and then reads the settings. A run that installs settings
// first records that, and then reads who is copying. At least one of them sees the other, and holds back.
//
// # Files
//
//	the run       importer.go    its order                 bucket.go        the passes over a bucket
//	              plan.go        the plan and its guards   difference.go    ids and acknowledgements
//	              record.go      what earlier runs did     writes.go        imports that run at once
//	the source    source.go      what kind of store it is  origin.go        which source it is
//	              confirm.go     whether it still is       witness.go       whose a missing bucket is
//	reading       endpoint.go    requests and retries      listing.go       a listing, key by key
//	              walk.go        listings side by side     keylist.go       keys that no listing shows
//	a key         match.go       versions and copies       key.go           its import
//	              copy.go        the data of a version     batch.go         bulk writes of small ones
//	              resume.go      interrupted downloads     chunks.go        interrupted uploads
//	              check.go       its check                 compare.go       tags, locks and data
//	              predict.go     a copy in a dry run       history.go       versioning that the source lacks
//	removals      removal.go     their plan and execution  tally.go         whether they are plausible
//	              shown.go       what --accept-removals covers
//	undo          keep.go        the undo bucket           undo.go          restoring versions
//	              repetition.go  interrupted runs          settingsundo.go  restoring settings
//	settings      settings.go    copying them              settingsplan.go  their part of the plan
//	              ownership.go   whose a setting is        absence.go       proof that there is none
//	              policy.go      the bucket policy         policytext.go    edits of its document
//	              lifecycle.go   lifecycle rules           effect.go        where MinIO differs in those
//	              publicblock.go the public access block
//	a directory   directory.go   as the source             tree.go          its listing
//	              file.go        the data of a file        differing.go     copying only what differs
//	              miniodata.go   rejecting MinIO's drives
package importer
