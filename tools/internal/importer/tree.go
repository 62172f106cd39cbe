package importer

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"
	"slices"
	"syscall"
	"unicode/utf8"

	"ashlar/s3gw/s3"
)

const (
	// folderWindow names of a folder are sorted at a time. A larger folder is read once for each window.
	folderWindow = 1 << 19
	treePage     = 1000
)

// tree lists the files of the directory in the order of their keys.
type tree struct {
	*bucket
	window int
	// again says that another listing reports links and special files, so this one does not.
	again bool
	path  []*folder // from the directory to the folder that is being listed
	files int64
}

type folder struct {
	prefix string // of its keys
	// names are sorted. If more is set, others follow last.
	names []string
	last  string
	more  bool
	// waiting are subfolders, the next one last: "a/" sorts behind "a.txt", although "a" does not.
	waiting []string
}

func (b *bucket) listFiles(window int, again bool) *listing {
	return &listing{method: objectsByEntry, tree: &tree{bucket: b, window: window, again: again, path: []*folder{{more: true}}}}
}

// next returns some more files, perhaps none. It reports what cannot be read, and continues.
func (t *tree) next(ctx context.Context) (files []version, ended bool, err error) {
	f := t.path[len(t.path)-1]
	switch last := len(f.waiting) - 1; {
	case len(f.names) == 0 && f.more:
		err = t.readWindow(ctx, f)
	case f.subfolderIsNext():
		t.path = append(t.path, &folder{prefix: f.prefix + f.waiting[last], more: true})
		f.waiting = f.waiting[:last]
	case len(f.names) > 0:
		files, err = t.examine(f)
	default:
		t.path = t.path[:len(t.path)-1]
	}
	if err != nil && ctx.Err() == nil {
		if f.prefix == "" {
			return nil, false, fmt.Errorf("the directory cannot be read: %w", err)
		}
		t.path = t.path[:len(t.path)-1]
		t.skipFolder(f.prefix, err)
	}
	t.files += int64(len(files))
	return files, len(t.path) == 0, ctx.Err()
}

// skipFolder reports a folder whose files are not listed.
func (t *tree) skipFolder(prefix string, err error) {
	switch {
	case errors.Is(err, errMinIOData):
		t.failOnce(prefix, err)
	case !isClosedLostAndFound(prefix, err):
		t.failOnce(prefix, unreadable(err))
	case !t.again:
		t.tell(Changed, &version{Key: prefix}, "only root may read this folder of the file system, so it was not imported")
	}
}

// isClosedLostAndFound recognizes the folder that mkfs creates for root, at the top of each file system.
func isClosedLostAndFound(prefix string, err error) bool {
	return errors.Is(err, fs.ErrPermission) && path.Base(prefix) == "lost+found"
}

func (f *folder) subfolderIsNext() bool {
	return len(f.waiting) > 0 && (len(f.names) == 0 || f.waiting[len(f.waiting)-1] < f.names[0])
}

// failOnce reports a path that cannot be imported, unless it has been reported, or was deleted since its
// folder was read.
func (t *tree) failOnce(key string, err error) {
	if !errors.Is(err, fs.ErrNotExist) && !t.failed.has(key) {
		t.fail(&version{Key: key}, err.Error())
	}
}

func (im *Import) openFolder(prefix string) (*os.File, error) {
	return im.root.OpenFile(prefix+".", os.O_RDONLY|syscall.O_DIRECTORY, 0)
}

// readWindow reads a folder, and keeps in f.names the first window names that sort after f.last.
func (t *tree) readWindow(ctx context.Context, f *folder) error {
	dir, err := t.openFolder(f.prefix)
	if err != nil {
		return err
	}
	defer dir.Close()
	limit := "" // the last name that is kept, once any was dropped
	trim := func() {
		slices.Sort(f.names)
		f.names = slices.Compact(f.names)
		if len(f.names) > t.window {
			f.names, limit = f.names[:t.window], f.names[t.window-1]
		}
	}
	for err == nil {
		var names []string
		names, err = dir.Readdirnames(treePage)
		for _, name := range names {
			if t.marksMinIO(f.prefix, name) {
				return errMinIOData
			}
			if name <= f.last || limit != "" && name > limit {
				continue
			}
			f.names = append(f.names, name)
			if len(f.names) == 2*t.window {
				trim()
			}
		}
		err = cmp.Or(err, ctx.Err())
	}
	if err != io.EOF {
		return err
	}
	trim()
	f.last, f.more = limit, limit != ""
	return nil
}

// examine returns the next files of a folder, up to the point where a subfolder sorts between them.
func (t *tree) examine(f *folder) (files []version, err error) {
	dir, err := t.root.OpenRoot(f.prefix + ".")
	if err != nil {
		return nil, err
	}
	defer dir.Close()
	for ; len(f.names) > 0 && len(files) < treePage && !f.subfolderIsNext(); f.names = f.names[1:] {
		name := f.names[0]
		key := f.prefix + name
		switch info, err := dir.Lstat(name); {
		case err != nil:
			t.failOnce(key, unreadable(err))
		case !info.IsDir() && !info.Mode().IsRegular():
			if !t.again {
				t.tell(Changed, &version{Key: key}, "it is "+kindOf(info)+", which is not imported")
			}
		case !utf8.ValidString(name):
			t.failOnce(key, errors.New("an object key must be UTF-8: rename it"))
		case len(key) > s3.KeyBytesMax:
			t.failOnce(key, errors.New("an object key has at most 1,024 bytes: shorten the path"))
		case info.IsDir():
			f.waiting = append(f.waiting, name+"/")
		default:
			files = append(files, fileVersion(key, info))
		}
	}
	return files, nil
}

// recount counts the files again, by a traversal that neither sorts nor selects. So a fault of the listing
// cannot make a final run succeed without some files.
func (t *tree) recount(ctx context.Context) error {
	n, err := t.countFiles(ctx, "")
	if err == nil && n != t.files {
		err = fmt.Errorf("the directory has %d files, but %d were checked: stop the writes to it, and run the import again", n, t.files)
	}
	return err
}

func (b *bucket) countFiles(ctx context.Context, prefix string) (files int64, err error) {
	dir, err := b.openFolder(prefix)
	if isClosedLostAndFound(prefix, err) {
		return 0, nil
	} else if err != nil {
		return 0, err
	}
	defer dir.Close()
	for {
		entries, err := dir.ReadDir(checkPage)
		if err == io.EOF {
			return files, nil
		} else if err = cmp.Or(err, ctx.Err()); err != nil {
			return 0, err
		}
		for _, e := range entries {
			if e.Type().IsRegular() {
				files++
			} else if e.IsDir() {
				below, err := b.countFiles(ctx, prefix+e.Name()+"/")
				files += below
				if err != nil {
					return 0, err
				}
			}
		}
	}
}
