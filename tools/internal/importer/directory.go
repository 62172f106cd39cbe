package importer

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"ashlar/s3gw/store"
)

// A directory is imported like a bucket without versioning or settings. Each regular file is the
// null version of its path, and its size and times take the place of the ETag.

// futureMax is how far a file's time may be ahead. A gateway accepts a day, by its own clock.
const futureMax = 12 * time.Hour

// openDirectory makes Options.Directory the source. Reads go through an os.Root, so no link leads out of it.
func (im *Import) openDirectory() (err error) {
	if len(im.opt.Buckets) != 1 {
		return errors.New("a directory is imported into one bucket: name it with --bucket")
	}
	path, err := filepath.Abs(im.opt.Directory)
	if err == nil {
		im.root, err = os.OpenRoot(im.opt.Directory)
	}
	if err != nil {
		return fmt.Errorf("cannot open the directory: %w", err)
	}
	if resolved, err := filepath.EvalSymlinks(path); err == nil {
		path = resolved
	}
	if err := im.rejectMinIOData(path); err != nil {
		im.root.Close()
		return err
	}
	host, _ := os.Hostname() // the path alone is a name too
	im.from.Endpoint, im.source.began = (&url.URL{Scheme: "file", Host: host, Path: path}).String(), time.Now()
	im.source.directory = im.identifyDirectory()
	return nil
}

// identifyDirectory returns "" if the directory cannot be examined. The top folders of two disks have the same
// inode number, and XFS derives a file system's id from the device number, so the creation time counts too.
func (im *Import) identifyDirectory() string {
	dir, err := im.openFolder("")
	if err != nil {
		return ""
	}
	defer dir.Close()
	var system unix.Statfs_t
	var inode unix.Statx_t
	fd := int(dir.Fd())
	if unix.Fstatfs(fd, &system) != nil || unix.Statx(fd, "", unix.AT_EMPTY_PATH, unix.STATX_INO|unix.STATX_BTIME, &inode) != nil {
		return ""
	}
	return digestOf(fmt.Sprint(system.Fsid.Val, inode.Ino, inode.Btime.Sec, inode.Btime.Nsec))
}

// fileVersion describes a regular file. The time of its last status change reveals a write that
// restored the modification time.
func fileVersion(key string, info fs.FileInfo) version {
	modified, changed := info.ModTime(), time.Unix(info.Sys().(*syscall.Stat_t).Ctim.Unix())
	v := version{Key: key, ID: store.NullVersion, IsLatest: true, Size: info.Size(), LastModified: modified, changed: changed}
	v.ETag = fmt.Sprint("file ", v.Size, modified.UnixNano(), changed.UnixNano())
	if modified.Unix() < 0 || time.Until(modified) > futureMax {
		v.LastModified = changed
	} else if modified.UnixNano() == 0 { // a stored 0 means no time
		v.LastModified = time.Unix(0, 1)
	}
	return v
}

// statFile is lookUp for a directory. It examines each element of the path. One that is a link or cannot
// be examined is an error, and not an absence that would remove the copy.
func (b *bucket) statFile(key string) ([]version, error) {
	if !fs.ValidPath(key) {
		return nil, nil
	}
	end := -1
	for name := range strings.SplitSeq(key, "/") {
		end += 1 + len(name)
		switch info, err := b.root.Lstat(key[:end]); {
		case errors.Is(err, fs.ErrNotExist), errors.Is(err, syscall.ENAMETOOLONG):
			return nil, nil
		case err != nil:
			return nil, unreadable(err)
		case info.IsDir() && b.isMinIOFolder(key[:end]+"/"):
			return nil, fmt.Errorf("the object was kept, but delete it if an earlier run brought it from %q: %w", key[:end], errMinIOData)
		case info.IsDir():
		case !info.Mode().IsRegular():
			return nil, fmt.Errorf("%q is now %s, so the object was kept: delete one of the two", key[:end], kindOf(info))
		case end == len(key):
			return []version{fileVersion(key, info)}, nil
		default:
			return nil, nil
		}
	}
	return nil, nil
}

func kindOf(info fs.FileInfo) string {
	if info.Mode()&fs.ModeSymlink != 0 {
		return "a symbolic link"
	}
	return "a device, socket or pipe"
}

// unreadable leaves out the path, which the notice has.
func unreadable(err error) error {
	if e, ok := errors.AsType[*fs.PathError](err); ok {
		err = e.Err
	}
	return fmt.Errorf("it cannot be read: %w", err)
}

// prepareForFiles changes no setting of the bucket, and says what they mean for the files.
func (b *bucket) prepareForFiles(ctx context.Context) error {
	if err := b.openDestination(ctx, nil); err != nil {
		return err
	}
	has := map[string][]byte{}
	for _, name := range []string{"object-lock", "policy", "versioning"} {
		var err error
		if has[name], err = b.setting(ctx, b.to, name); err != nil {
			return fmt.Errorf("its setting %s cannot be read, so nothing was copied: %w", name, err)
		}
	}
	b.access.has = has["policy"]
	if err := b.checkOthersPolicy(has["policy"]); err != nil {
		return err
	}
	if err := b.readOwnRules(ctx); err != nil {
		return err
	}
	b.hasLocks = has["object-lock"] != nil
	b.noteVersioning(versioningOf(has["versioning"]))
	if err := b.useDefaultLock(has["object-lock"]); err != nil {
		return err
	}
	if isPublic(has["policy"], b.name) {
		b.changed("policy", "the bucket is public, whatever the permissions of the files are")
	}
	return b.writeRecord(ctx)
}
