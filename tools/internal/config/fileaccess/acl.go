package fileaccess

import (
	"cmp"
	"encoding/binary"
	"errors"
	"io/fs"
	"slices"
	"strconv"
	"syscall"

	"golang.org/x/sys/unix"
)

// The attribute of a POSIX ACL is a version, and entries of tag, permissions and id, little-endian.
const (
	aclAttribute = "system.posix_acl_access"
	aclVersion   = 2
	aclBytesMax  = 64 << 10
	noID         = 1<<32 - 1
)

// The tags of entries, in the order in which they must be stored.
const (
	tagOwner uint16 = 1 << iota
	tagUser
	tagOwningGroup
	tagGroup
	tagMask
	tagOther
)

type aclEntry struct {
	Tag, Perm uint16
	ID        uint32
}

// acl is the permissions of a file. One without the attribute has the three entries of its mode.
type acl struct {
	entries []aclEntry
	// supported: the file system can store the attribute.
	supported bool
}

func aclOfMode(mode fs.FileMode) acl {
	bits := uint16(mode.Perm())
	return acl{entries: []aclEntry{{tagOwner, bits >> 6, noID}, {tagOwningGroup, bits >> 3 & 7, noID}, {tagOther, bits & 7, noID}}}
}

func readACL(path string, info fs.FileInfo) acl {
	data := make([]byte, aclBytesMax)
	n, err := unix.Getxattr(path, aclAttribute, data)
	if err != nil || n < 4 {
		list := aclOfMode(info.Mode())
		list.supported = errors.Is(err, unix.ENODATA)
		return list
	}
	list := acl{entries: make([]aclEntry, (n-4)/binary.Size(aclEntry{})), supported: true}
	_, _ = binary.Decode(data[4:n], binary.LittleEndian, list.entries) // they fit
	return list
}

func (l acl) write(path string) error {
	data, err := binary.Append(binary.LittleEndian.AppendUint32(nil, aclVersion), binary.LittleEndian, l.entries)
	if err == nil {
		err = unix.Setxattr(path, aclAttribute, data, 0)
	}
	if err != nil {
		return &fs.PathError{Op: "setfacl", Path: path, Err: err}
	}
	return nil
}

// hasForeignACL reports whether an NFSv4 or Synology ACL decides, which a change of the mode may discard.
func hasForeignACL(path string) bool {
	return slices.ContainsFunc([]string{"system.nfs4_acl", "system.nfs4_acl_xdr", "system.syno_acl_self"}, func(name string) bool {
		_, err := unix.Getxattr(path, name, nil)
		return err == nil
	})
}

func (l acl) extended() bool { return len(l.entries) > 3 }

// mask limits all entries but those of the owner and the others.
func (l acl) mask() (perm uint16) {
	for _, e := range l.entries { // a mask follows the owning group
		if e.Tag == tagOwningGroup || e.Tag == tagMask {
			perm = e.Perm
		}
	}
	return perm
}

// allows evaluates the list as the kernel does: the first class that names the account decides.
func (l acl) allows(a Account, owner *syscall.Stat_t, need uint16) bool {
	id := func(n uint32) string { return strconv.FormatUint(uint64(n), 10) }
	inGroup := false
	for _, e := range l.entries {
		switch {
		case e.Tag == tagOwner && id(owner.Uid) == a.UID:
			return e.Perm&need != 0
		case e.Tag == tagUser && id(e.ID) == a.UID:
			return e.Perm&l.mask()&need != 0
		case e.Tag == tagOwningGroup && slices.Contains(a.Groups, id(owner.Gid)), e.Tag == tagGroup && slices.Contains(a.Groups, id(e.ID)):
			inGroup = true
			if e.Perm&l.mask()&need != 0 {
				return true
			}
		case e.Tag == tagOther:
			return !inGroup && e.Perm&need != 0
		}
	}
	return false
}

// withholds reports whether the mask keeps a permission from somebody else, who would gain it with a wider one.
func (l acl) withholds(need uint16, except uint32) bool {
	return l.mask()&need == 0 && slices.ContainsFunc(l.entries, func(e aclEntry) bool {
		return e.Perm&need != 0 && (e.Tag == tagUser && e.ID != except || e.Tag == tagOwningGroup || e.Tag == tagGroup)
	})
}

// with returns the list with an entry for a user, and a mask that lets it take effect.
func (l acl) with(uid uint32, need uint16) acl {
	entries := slices.DeleteFunc(slices.Clone(l.entries), func(e aclEntry) bool { return e.Tag == tagMask || e.Tag == tagUser && e.ID == uid })
	entries = append(entries, aclEntry{tagUser, need, uid}, aclEntry{tagMask, l.mask() | need, noID})
	slices.SortFunc(entries, func(a, b aclEntry) int { return cmp.Or(cmp.Compare(a.Tag, b.Tag), cmp.Compare(a.ID, b.ID)) })
	return acl{entries, true}
}

// letters writes permissions as setfacl reads them.
func letters(perm uint16) string { return fs.FileMode(perm).String()[7:] }
