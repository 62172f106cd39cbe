package store

import "ashlar/s3gw/internal/objectdata/rewrites"

// The names of package rewrites. Package s3gw/rewrite decides when versions are rewritten.
type (
	Rewriter   = rewrites.Rewriter
	Task       = rewrites.Task
	Tasks      = rewrites.Tasks
	Conversion = rewrites.Conversion
	Admit      = rewrites.Admit
	Rewritten  = rewrites.Rewritten
)

// Rewriter returns one. Its methods may be called from many goroutines.
func (s *Store) Rewriter() *Rewriter { return s.rewrites.Rewriter() }
