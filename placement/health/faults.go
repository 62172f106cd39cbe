package health

// DiskErrors counts the errors of a disk since they were last cleared. Fields are only ever added.
type DiskErrors struct {
	Read      uint64 `json:"read"`
	Write     uint64 `json:"write"`
	Checksum  uint64 `json:"checksum"`
	BadBlocks uint64 `json:"bad_blocks"`
	Outages   uint64 `json:"outages"`
}
