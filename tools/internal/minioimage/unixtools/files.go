package unixtools

// The programs that list and change files.

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"ashlar"
	"ashlar/tools/internal/cli/exit"
	"ashlar/tools/internal/cli/ui"
	"ashlar/tools/internal/minioimage/minioserver"
)

// changeEach leaves a drive of MinIO as it is: it may hold the only copy of objects.
func (v *invocation) changeEach(names []string, change func(path string) error) error {
	var all []error
	for _, name := range names {
		path := v.Path(name)
		if drive := minioserver.DriveNear(path); drive != "" {
			return exit.Errorf(exit.Rejected, "%s holds data of MinIO, which this image does not change: %s", drive, minioserver.CopyAdvice)
		}
		all = append(all, change(path))
	}
	return errors.Join(all...)
}

// mkdir skips a volume of MinIO. The server reports that volume afterwards.
func mkdir(v *invocation) error {
	create := os.Mkdir
	if v.Has("p") {
		create = os.MkdirAll
	}
	var all []error
	for _, name := range v.Operands {
		path := v.Path(name)
		if path != "" && nearMinIO(path) {
			continue
		}
		err := create(path, 0o777)
		if err == nil && v.Has("m") {
			err = changeMode(path, v.Value("m"))
		}
		all = append(all, err)
	}
	return errors.Join(all...)
}

// nearMinIO reports whether creating a path would change a volume with MinIO's drives.
func nearMinIO(path string) bool {
	for ; path != "/"; path = filepath.Dir(path) {
		if _, err := os.Stat(path); err == nil {
			return minioserver.DriveNear(path) != ""
		}
	}
	return false
}

func isDir(path string) bool {
	info, err := os.Stat(path)
	return err == nil && info.IsDir()
}

func touch(v *invocation) error {
	return v.changeEach(v.Operands, func(path string) error {
		if err := os.Chtimes(path, time.Now(), time.Now()); !errors.Is(err, fs.ErrNotExist) {
			return err
		}
		return os.WriteFile(path, nil, 0o666)
	})
}

func rm(v *invocation) error {
	for _, name := range v.Operands {
		if name != "" && slices.Contains([]string{"/", ".", ".."}, filepath.Base(name)) {
			return fmt.Errorf("%q cannot be removed", name)
		}
	}
	return v.changeEach(v.Operands, func(path string) error {
		// A path of MinIO's command stands for the store, even if the store is elsewhere.
		if store := minioserver.StoreOf(path); store != path {
			if err := checkNotInUse(store); err != nil {
				return err
			}
		}
		errObjects := v.checkNotObjects(path)
		return cmp.Or(errObjects, v.remove(path))
	})
}

func (v *invocation) remove(path string) error {
	switch info, err := os.Lstat(path); {
	case errors.Is(err, fs.ErrNotExist) && v.Has("f"):
		return nil
	case err != nil:
		return err
	case info.IsDir() && !v.Has("r"):
		return fmt.Errorf("%s is a directory: add -r", path)
	}
	if err := checkNotInUse(path); err != nil {
		return err
	}
	return os.RemoveAll(path)
}

// eachPair passes each source of cp or mv with its target.
func (v *invocation) eachPair(use func(source, target string) error) error {
	last := len(v.Operands) - 1
	return v.changeEach(v.Operands[last:], func(given string) error {
		for _, name := range v.Operands[:last] {
			source, target := v.Path(name), given
			if isDir(given) {
				target = filepath.Join(given, filepath.Base(name))
			} else if last > 1 || strings.HasSuffix(v.Operands[last], "/") && !isDir(source) {
				return fmt.Errorf("%s is not a directory", given)
			}
			if strings.HasPrefix(target+"/", source+"/") {
				return fmt.Errorf("the target %s is or lies in the source %q", target, source)
			}
			if err := use(source, target); err != nil {
				return err
			}
		}
		return nil
	})
}

func cp(v *invocation) error { return v.eachPair(v.copyPath) }

func (v *invocation) copyPath(source, target string) error {
	info, err := os.Stat(source)
	if err != nil {
		return err
	}
	if other, err := os.Stat(target); err == nil && os.SameFile(info, other) {
		return fmt.Errorf("%s and %s are the same file", source, target)
	}
	if !info.IsDir() {
		f, err := os.OpenFile(target, os.O_WRONLY|os.O_CREATE|os.O_TRUNC, info.Mode().Perm())
		if err != nil {
			return err
		}
		return cmp.Or(v.copyInput([]string{source}, f), f.Close())
	}
	if !v.Has("r") {
		return fmt.Errorf("%s is a directory: use cp -r", source)
	}
	entries, err := os.ReadDir(source)
	if err := cmp.Or(err, os.MkdirAll(target, info.Mode().Perm()|0o700)); err != nil {
		return err
	}
	for _, e := range entries {
		if err := v.copyPath(filepath.Join(source, e.Name()), filepath.Join(target, e.Name())); err != nil {
			return err
		}
	}
	return nil
}

func mv(v *invocation) error {
	return v.eachPair(func(source, target string) error {
		return v.changeEach([]string{source}, func(string) error {
			if err := cmp.Or(checkNotInUse(source), checkNotInStore(target)); err != nil {
				return err
			}
			if err := ashlar.RenameFile(source, target); !errors.Is(err, syscall.EXDEV) {
				return err
			}
			if isDir(source) {
				return fmt.Errorf("%s is on another file system: use cp -r, and then rm -r", source)
			}
			if err := v.copyPath(source, target); err != nil {
				return err
			}
			return os.Remove(source)
		})
	})
}

// changeTrees passes the operands after the first, and with -R all below them but symbolic links.
func (v *invocation) changeTrees(change func(path string) error) error {
	return v.changeEach(v.Operands[1:], func(top string) error {
		if !v.Has("R") {
			return change(top)
		}
		return filepath.WalkDir(top, func(path string, e fs.DirEntry, err error) error {
			if err != nil || path != top && e.Type() == fs.ModeSymlink {
				return err
			}
			return change(path)
		})
	})
}

// chmod skips a store's own entries: `chmod -R 777 /data` would show its keys to every user.
func chmod(v *invocation) error {
	return v.changeTrees(func(path string) error {
		switch {
		case !v.Has("R") || !isStoreEntry(path):
			return changeMode(path, v.Operands[0])
		case isDir(path):
			return fs.SkipDir
		}
		return nil
	})
}

var (
	symbolicMode = regexp.MustCompile(`^([ugoa]*)([-+=])([rwx]*)$`)
	modeLetters  = map[rune]fs.FileMode{'u': 0o700, 'g': 0o070, 'o': 0o007, 'a': 0o777, 'r': 0o444, 'w': 0o222, 'x': 0o111}
)

func modeBits(letters string) (bits fs.FileMode) {
	for _, letter := range letters {
		bits |= modeLetters[letter]
	}
	return bits
}

func changeMode(path, text string) error {
	info, err := os.Stat(path)
	if err != nil {
		return err
	}
	if octal, err := strconv.ParseUint(text, 8, 12); err == nil {
		return syscall.Chmod(path, uint32(octal))
	}
	mode := info.Mode()
	for clause := range strings.SplitSeq(text, ",") {
		parts := symbolicMode.FindStringSubmatch(clause)
		if parts == nil {
			return unsupported("the mode " + text)
		}
		who := cmp.Or(modeBits(parts[1]), 0o755) // what the usual umask leaves
		switch bits := who & modeBits(parts[3]); parts[2] {
		case "+":
			mode |= bits
		case "-":
			mode &^= bits
		default:
			mode = mode&^who | bits
		}
	}
	return os.Chmod(path, mode)
}

func chown(v *invocation) error {
	user, group, _ := strings.Cut(strings.ReplaceAll(v.Operands[0], "root", "0"), ":")
	uid, errUser := strconv.Atoi(cmp.Or(user, "-1"))
	gid, errGroup := strconv.Atoi(cmp.Or(group, "-1"))
	if errUser != nil || errGroup != nil {
		return fmt.Errorf("%q: want root, or numbers such as 1000:1000", v.Operands[0])
	}
	return v.changeTrees(func(path string) error { return os.Chown(path, uid, gid) })
}

var randomPart = regexp.MustCompile(`XXX+`)

func mktemp(v *invocation) error {
	dir, pattern := cmp.Or(v.Getenv("TMPDIR"), "/tmp"), "tmp."
	if len(v.Operands) > 0 {
		dir, pattern = filepath.Split(v.Path(v.Operands[0]))
		pattern = randomPart.ReplaceAllString(pattern, "*")
	}
	if v.Has("d") {
		path, err := os.MkdirTemp(dir, pattern)
		if err != nil {
			return err
		}
		return v.printLines(path)
	}
	f, err := os.CreateTemp(dir, pattern)
	if err != nil {
		return err
	}
	return cmp.Or(f.Close(), v.printLines(f.Name()))
}

func ls(v *invocation) error {
	if len(v.Operands) == 0 {
		v.Operands = []string{"."}
	}
	var all []error
	for _, name := range v.Operands {
		path := v.Path(name)
		if !isDir(path) || v.Has("d") {
			all = append(all, v.printFile(path, name))
			continue
		}
		entries, err := os.ReadDir(path)
		all = append(all, err)
		for _, e := range entries {
			if v.Has("a") || !strings.HasPrefix(e.Name(), ".") {
				all = append(all, v.printFile(filepath.Join(path, e.Name()), e.Name()))
			}
		}
	}
	return exit.With(exit.Usage, errors.Join(all...))
}

func (v *invocation) printFile(path, name string) error {
	info, err := os.Lstat(path)
	if err != nil {
		return err
	}
	if v.onTerminal {
		name = ui.Escape(name)
	}
	if st, ok := info.Sys().(*syscall.Stat_t); ok && v.Has("l") {
		name = fmt.Sprintf("%v %d %d %d %10d %s %s", info.Mode(), st.Nlink, st.Uid, st.Gid, st.Size, info.ModTime().Format("Jan _2 15:04"), name)
	}
	return v.printLines(name)
}
