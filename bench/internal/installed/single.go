package installed

// Each server as one process on one directory, with its defaults, but without telemetry and update checks.

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"

	"ashlar/internal/subprocess"
)

// singleAshlar runs `ashlar container` in a root directory like that of the image.
func (s *side) singleAshlar(context.Context) error {
	root := filepath.Join(s.dir, "root")
	if err := errors.Join(os.Mkdir(root, 0o700), syscall.Mount("tmpfs", root, "tmpfs", 0, "")); err != nil {
		return err
	}
	s.mounted = root
	var err error
	for _, dir := range []string{"data", "proc", "tmp", "etc", "var/lib"} {
		err = errors.Join(err, os.MkdirAll(filepath.Join(root, dir), 0o700))
	}
	err = errors.Join(err, os.Symlink("/data/config", root+"/etc/ashlar"), os.Symlink("/data/state", root+"/var/lib/ashlar"),
		os.WriteFile(root+"/ashlar", nil, 0o700), syscall.Mount(s.program, root+"/ashlar", "", syscall.MS_BIND, ""),
		syscall.Mount(s.data(), root+"/data", "", syscall.MS_BIND, ""), syscall.Mount("proc", root+"/proc", "proc", 0, ""))
	if err != nil {
		return err
	}
	cmd := exec.Command("/ashlar", "container")
	cmd.Dir, cmd.SysProcAttr = "/", &syscall.SysProcAttr{Chroot: root}
	cmd.Env = []string{"ASHLAR_ACCESS_KEY=" + s.AccessKey, "ASHLAR_SECRET_KEY=" + s.SecretKey, "ASHLAR_ACCEPT_NO_FLUSH=true"}
	return s.serve(cmd, 9000)
}

// sixDisks runs the cluster of one server in one process.
func (s *side) sixDisks(ctx context.Context) error {
	s.Hosts, s.ReadCache, s.EncryptBuckets = 1, true, true
	return s.ashlarProcess(ctx)
}

func (s *side) serve(cmd *exec.Cmd, port int) error {
	s.Endpoints = []string{fmt.Sprint("http://127.0.0.1:", port)}
	_, err := s.run(cmd, subprocess.Options{})
	return err
}

func (s *side) singleMinIO(context.Context) error {
	cmd := exec.Command(s.program, "server", "--address", fmt.Sprint("127.0.0.1:", minioPort), s.data())
	cmd.Env = []string{"HOME=" + s.dir, "MINIO_ROOT_USER=" + s.AccessKey, "MINIO_ROOT_PASSWORD=" + s.SecretKey,
		"MINIO_BROWSER=off", "MINIO_UPDATE=off", "MINIO_CALLHOME_ENABLE=off"}
	return s.serve(cmd, minioPort)
}

func (s *side) singleSeaweedFS(context.Context) error {
	first := s.chooseWeedPorts()
	port := func(n int) string { return fmt.Sprint(first + n) }
	return s.serve(s.weed("server", "-ip", "127.0.0.1", "-dir", s.data(), "-master.telemetry=false", "-master.peers=none",
		"-filer.localSocket", "filer.sock", "-s3", "-s3.port.iceberg", "0", "-s3.localSocket", "s3.sock", "-s3.port", port(weedS3),
		"-master.port", port(weedMaster), "-filer.port", port(weedFiler), "-volume.port", port(weedVolume)), first+weedS3)
}

const garageConfig = `metadata_dir = %q
data_dir = %q
replication_factor = 1
rpc_bind_addr = "127.0.0.1:3901"
rpc_public_addr = "127.0.0.1:3901"
rpc_secret = %q
[s3_api]
s3_region = %q
api_bind_addr = "127.0.0.1:3900"
`

// singleGarage includes the commands without which Garage stores nothing.
func (s *side) singleGarage(ctx context.Context) error {
	config := filepath.Join(s.dir, "garage.toml")
	if err := os.WriteFile(config, fmt.Appendf(nil, garageConfig, s.data()+"/meta", s.data()+"/data", randomHex(32), region), 0o600); err != nil {
		return err
	}
	env := []string{"HOME=" + s.dir, "GARAGE_CONFIG_FILE=" + config}
	server := exec.Command(s.program, "server")
	server.Env = env
	err := s.serve(server, 3900)
	garage := func(args ...string) (out []byte) {
		if err == nil {
			err = s.await(ctx, func() (err error) {
				cmd := exec.CommandContext(ctx, s.program, args...)
				cmd.Env = env
				out, err = cmd.Output()
				if failed, ok := errors.AsType[*exec.ExitError](err); ok {
					return fmt.Errorf("garage %s %s: %s", args[0], args[1], failed.Stderr)
				}
				return err
			})
		}
		return out
	}
	node, _, _ := strings.Cut(string(garage("node", "id", "-q")), "@")
	garage("layout", "assign", "-z", "main", "-c", "10G", node)
	garage("layout", "apply", "--version", "1")
	garage("key", "import", "--yes", s.AccessKey, s.SecretKey)
	garage("key", "allow", "--create-bucket", s.AccessKey)
	return err
}
