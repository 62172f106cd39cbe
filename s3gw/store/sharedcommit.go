package store

import "ashlar/s3gw/internal/metadata/metadb"

// SharedCommits lets the concurrent PUTs of one Store that name it share metadata transactions.
// That saves CPU time and adds latency. It does not change their results.
type SharedCommits metadb.SharedCommits

// NewSharedCommits returns one without transactions.
func NewSharedCommits() *SharedCommits { return (*SharedCommits)(metadb.NewSharedCommits()) }
