// Package metadata groups the packages that read, commit and repair the gateway's rows.
//
//   - metadb reads and commits rows, and knows only shards and partitions.
//   - keytxn is the transaction on one object key, which every writer of objects uses.
//   - rowconv interprets the fields of rows.
//   - storeerr has the errors that the parts of the store share.
//   - dircache caches the rows of buckets and identities, and dirindex indexes them.
//   - mapcheck reports formats and shards that the rows need and the cluster map lacks.
//   - rowrepair makes the rows consistent after a recovery.
//
// Package s3gw/store/row defines the format of the rows, and daemon/meta stores them.
package metadata
