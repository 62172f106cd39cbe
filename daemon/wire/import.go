package wire

import (
	"ashlar"
	"ashlar/daemon/meta"
)

// BindImport returns a view of store whose calls are those of the import that
// brings the rows of a backup back in the named run.
func BindImport(store meta.Store, run ashlar.ID) meta.Store {
	return meta.Bind(store, meta.Options{Import: run})
}
