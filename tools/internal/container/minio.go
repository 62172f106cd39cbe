package container

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"ashlar/diskmgr"
	"ashlar/diskmgr/blockdev"
	"ashlar/internal/timedpath"
	"ashlar/tools/internal/minioimage/minioserver"
	"ashlar/tools/internal/setup"
)

const bitnamiDir = "/bitnami/minio/data"

var volumeFolders = []string{volumeConfigDir, volumeStateDir, volumeDiskDir}

// readMinIO returns nil unless the container has MinIO's command, or only MinIO's root key.
func (o *Container) readMinIO() (*minioserver.Settings, error) {
	if o.MinIOArgs == nil && (o.getenv("ASHLAR_ACCESS_KEY")+o.getenv("ASHLAR_ACCESS_KEY_FILE") != "" || !minioserver.NamesRootKey(o.getenv)) {
		return nil, minioserver.RejectUntranslated(o.Environ)
	}
	return minioserver.Read(o.MinIOArgs, o.Environ)
}

// useMinIOKey takes the root key from MinIO's variables, unless only Ashlar's are set.
func (e *environment) useMinIOKey() error {
	m, own := e.minio, e.accessKey+e.secret != ""
	switch {
	case m.User == "" && own:
		if err := e.checkRootKey(); err != nil {
			return err
		}
	case m.User == "":
		return invalid("there is no default root key. Set these two variables, with the output of `openssl rand -hex 20` for SECRET:\n" +
			"  MINIO_ROOT_USER=admin\n  MINIO_ROOT_PASSWORD=SECRET")
	case own && (e.accessKey != m.User || e.secret != m.Password):
		return invalid("the variables of Ashlar and of MinIO name different root keys: remove one pair")
	default:
		e.accessKey, e.secret = m.User, m.Password
	}
	if e.secret == minioserver.DefaultKey {
		m.KeepOutForeignPages()
	}
	return nil
}

// checkTargetsStay rejects a [[notify]] that would silently replace the targets of MinIO's variables.
func (e *environment) checkTargetsStay() error {
	if e.minio.Gateway["notify"] != nil && e.config[setup.GatewayService]["notify"] != nil {
		return invalid("[[notify]] in ASHLAR_GATEWAY_CONFIG would replace the targets of MINIO_NOTIFY_*: declare all targets in one of the two")
	}
	return nil
}

// checkNotMinIO keeps an empty store from taking the place of MinIO on its volume.
func (c *container) checkNotMinIO(volume string) error {
	drive := minioserver.DriveNear(volume)
	switch {
	case drive == "":
	case hasStore(c.home) && (within(drive, c.home) || within(c.home, drive)): // they share the volume already
		c.Say("Warning: %s holds data of MinIO, which Ashlar does not serve. To have it here, %s.", drive, minioserver.CopyAdvice)
	default:
		return denied("%s holds data of MinIO, which Ashlar cannot read. Nothing was changed. Give Ashlar a new volume, %s", drive, minioserver.CopyAdvice)
	}
	return nil
}

// hasStore is false for a volume that has only the links to one.
func hasStore(home string) bool {
	info, err := os.Lstat(filepath.Join(home, "config"))
	return err == nil && info.IsDir() && setup.Exists(filepath.Join(home, "config", setup.RecordFile))
}

// storeNear returns the store that the volume's links lead to, or one that a path lies in, or "".
func storeNear(path string) string {
	if previous, err := os.Readlink(volumeConfigDir); err == nil && hasStore(filepath.Dir(previous)) {
		return filepath.Dir(previous)
	}
	for ; path != "/"; path = filepath.Dir(path) {
		if hasStore(path) {
			return path
		}
	}
	return ""
}

func within(path, dir string) bool { return strings.HasPrefix(path+"/", dir+"/") }

// placeOnMinIOPaths chooses the store's home and its further drives. It writes nothing until it
// has checked all paths for MinIO's data.
func (c *container) placeOnMinIOPaths() error {
	m := c.env.minio
	if len(m.Paths) == 0 {
		m.Paths = []string{volumeDir}
		if isOnVolume(bitnamiDir) {
			m.Paths = []string{bitnamiDir}
		}
	}
	mounted := slices.DeleteFunc(slices.Clone(m.Paths), func(path string) bool { return !isOnVolume(path) })
	if len(mounted) > 0 {
		c.home = mounted[max(0, slices.IndexFunc(mounted, hasStore))]
	}
	for _, path := range mounted {
		if path != c.home && hasStore(c.home) && driveHangs(path) {
			c.Say("Warning: %s does not respond. The store starts without it.", path)
		}
	}
	for _, path := range append([]string{volumeDir}, m.Paths...) {
		if err := c.checkNotMinIO(path); err != nil {
			return err
		}
	}
	if previous, err := os.Readlink(volumeConfigDir); err == nil && len(mounted) == 0 {
		return denied("this container's store is in %s, and no volume is mounted at %s: mount it again", filepath.Dir(previous), m.Paths[0])
	}
	if other := storeNear(c.home); other != "" && !hasStore(c.home) { // it would look as if all objects were lost
		return denied("the store is in %s, and %s would get an empty one: name %[1]s in the command or in MINIO_VOLUMES. For a new store, use new volumes", other, c.home)
	}
	if len(mounted) == 0 {
		c.Say("Warning: no volume is mounted at %s, so the objects may be lost with the container.", m.Paths[0])
	}
	if err := c.linkHome(); err != nil {
		return err
	}
	if len(mounted) == 0 && m.Paths[0] != c.home {
		_ = minioserver.NoteStore(m.Paths[0], c.home) // only the image's rm needs it, and the root may be read-only
	}
	return c.chooseDrives(mounted)
}

// driveHangs reads the disk of a further drive past the page cache. Afterwards timedpath.Hangs has the same
// result, until the drive responds.
func driveHangs(drive string) bool {
	_, err := timedpath.Look(drive, func(drive string) (int, error) {
		device, err := blockdev.OpenReadOnly(filepath.Join(drive, "disks", diskmgr.DiskFile))
		if err != nil {
			return 0, err
		}
		defer device.Close()
		return device.ReadAt(blockdev.Aligned(device.BlockBytes()), 0)
	})
	return errors.Is(err, timedpath.ErrNoResponse)
}

func (c *container) linkHome() error {
	for _, link := range volumeFolders {
		target := filepath.Join(c.home, filepath.Base(link))
		previous, _ := os.Readlink(link) // empty for anything else
		if c.home == volumeDir && previous == "" {
			continue
		}
		if previous == "" && !setup.IsEmpty(link) {
			return denied("%s is not empty, but the command names %s. If it belongs to your store, name %s; otherwise mount an empty volume there", link, c.home, volumeDir)
		}
		if c.home != volumeDir {
			if err := makeWritable(target); err != nil {
				return err
			}
		}
		if previous == target {
			continue
		}
		err := os.Remove(link)
		if c.home != volumeDir && (err == nil || os.IsNotExist(err)) {
			err = os.Symlink(target, link)
		}
		if err != nil {
			return invalid("%w. %s must be writable for links to %s: mount an empty volume there, or move the store's volume and the command's path to %[2]s", err, volumeDir, c.home)
		}
	}
	return setup.SyncDir(c.home)
}

// chooseDrives takes one path of each drive, because two would fail together.
func (c *container) chooseDrives(mounted []string) error {
	files := []string{filepath.Join(c.home, diskmgr.DiskFile)}
	var diskless []string
	for _, path := range mounted {
		if path == c.home {
			continue
		}
		dir, err := diskmgr.StatDirectory(nearestExisting(path))
		if err != nil {
			return err
		}
		disks := filepath.Join(path, "disks")
		if !setup.Exists(diskmgr.FileOf(disks)) && (dir.Path == c.home || dir.Sibling(files) != "" || len(diskmgr.OnSameDrive(dir.Path, files)) > 0) {
			continue
		}
		if err := makeWritable(disks); err != nil {
			return err
		}
		if hasStore(c.home) && !setup.Exists(diskmgr.FileOf(disks)) {
			diskless = append(diskless, path)
		}
		files, c.drives = append(files, diskmgr.FileOf(disks)), append(c.drives, disks)
	}
	unused := slices.DeleteFunc(slices.Clone(c.env.minio.Paths), func(path string) bool {
		return path == c.home || slices.Contains(c.drives, filepath.Join(path, "disks"))
	})
	if len(unused) > 0 && len(mounted) > 0 {
		c.Say("Warning: Ashlar uses one path of each mounted file system and drive, so these stay empty and add no redundancy: %s.", strings.Join(unused, ", "))
	}
	if len(diskless) > 0 {
		c.Say("Warning: only the first start creates disks, so these paths hold no objects and add no redundancy: %s. "+
			"To add a disk, mount its volume at %s/NAME, and claim it: see docs/tasks/directories.md.", strings.Join(diskless, ", "), directoriesDir)
	}
	if len(c.drives) > 0 {
		c.drives = append([]string{volumeDiskDir}, c.drives...)
	}
	return nil
}

func nearestExisting(path string) string {
	for path != "/" && !setup.Exists(path) {
		path = filepath.Dir(path)
	}
	return path
}

// HasStore reports whether a server has begun to use the container's volume.
func HasStore() bool {
	_, err := os.Lstat(volumeConfigDir)
	return !errors.Is(err, fs.ErrNotExist)
}

// announceAsMinIO prints what test libraries wait for. Some read only one of the two streams.
func (c *container) announceAsMinIO() {
	if c.env.minio == nil {
		return
	}
	url := c.endpoint()
	if c.gateway.TLSListen != "" {
		url = setup.Endpoint("https", c.gateway.TLSListen, "127.0.0.1")
	}
	c.Say("S3-API: %s", url)
	fmt.Fprintln(os.Stderr, "API:", url)
}

// followMinIO logs the translation.
func (c *container) followMinIO() {
	m := c.env.minio
	if m == nil {
		return
	}
	for _, note := range m.Notes {
		c.Say("%s", note)
	}
	if c.env.secret == minioserver.DefaultKey {
		c.Say("Warning: everybody knows the root password minioadmin. Until you change it, web pages of other machines cannot call this store.")
	}
	c.addFolderBuckets()
}
