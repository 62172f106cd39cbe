// Package snapshots tests that any part of a cluster can be restored from a snapshot.
//
// A case runs one or three servers as separate processes, with internal TLS and a keyring:
//
//  1. Clients write, and an image is made of some servers, paused or stopped.
//  2. Clients write, overwrite and delete. In half the cases the cluster changes too.
//  3. Some parts of those servers are restored from the image.
//  4. An operator runs ashlar recover at once. After that, they do what the line "Next:" of ashlar status says,
//     and what a command advises if it is rejected, and nothing else.
//  5. Clients write again, the cluster becomes healthy, and one more disk fails.
//
// Every acknowledged object must then be equal, and every deleted one absent. The exception is what
// the restore itself took from the devices, which package inspect finds without any index. The
// cluster must name that as lost. If that includes a part of the journal, and no metadata store has
// its changes, the operator consents to the loss, and a write since the image may then be missing.
// The loss of a journal's end leaves no trace and needs no consent, but the write must follow the time
// up to which the report calls a shard complete. The report must name its key, if it has left a piece.
// A key that a recovery has returned to earlier content must have had that content.
//
// Without flags, a sample runs. -snapshots.cases selects cases, "all" are 248, and "any:40" draws 40 by the seed.
// A case that fails keeps its logs, and prints the command that repeats it.
package snapshots
