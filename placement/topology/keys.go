package topology

// DiskKeys is what every data disk keeps beside its label, so that the disks and the root secret are
// enough for a recovery. A gateway seals it (s3gw/keyring), the hosts write it, and the leader sets Stored.
// The byte strings are strings, so that maps can share them.
type DiskKeys struct {
	// Version follows the clock, so that no two histories of the map use the same one. It is 0 without Sealed.
	Version uint64
	Sealed  string
	// Stored is the newest version that all hosts have written to their disks.
	Stored uint64
	// Names is the unencrypted key for the journal and for the object keys in record headers. Sealed has it
	// too. It never changes. It is empty in a map from before it was created, until a gateway has opened Sealed.
	Names string
}

const (
	// NamesKeyBytes is the length of DiskKeys.Names.
	NamesKeyBytes = 32
	// SealedKeysBytesMax bounds DiskKeys.Sealed by the space beside a label.
	SealedKeysBytesMax = 188 << 10
)

// Current reports whether the disks have the newest version.
func (k DiskKeys) Current() bool { return k.Version != 0 && k.Stored == k.Version }

// NamesKey returns the key that decrypts names on the data disks, or nil. A nil map has none.
func (m *Map) NamesKey() []byte {
	if m == nil || m.Keys.Names == "" {
		return nil
	}
	return []byte(m.Keys.Names)
}

// HidesNames reports whether names are to be written encrypted: the disks have the sealed key, and older
// releases are ruled out.
func (m *Map) HidesNames() bool {
	return m != nil && m.Keys.Names != "" && m.Stored&StoresHiddenNames != 0
}
