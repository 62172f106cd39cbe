package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"ashlar"
)

const (
	localEndpoint = "http://127.0.0.1:9000"
	ownersSecret  = "Yb5hT0qx-root-Kc8wR3jn"
	othersSecret  = "not-the-owners-secret"
	suppliedKey   = "c3VwcGxpZWQta2V5LW9mLXRoaXJ0eS10d28tYnl0ZXM="
)

// otherNodes are the machines of the ways that need no systemd.
var otherNodes = []string{"plain", "keyed", "minio", "kms", "pod-0", "pod-1", "pod-2", "dev"}

func (s *server) installation(o *owner) *installation {
	in := &installation{owner: o, node: s.name, system: []string{s.path("/etc/ashlar"), s.path("/var/lib/ashlar")}}
	for _, d := range s.disks {
		in.disks = append(in.disks, d.file)
	}
	return in
}

func (c *cluster) withSetup(ctx context.Context) (*installation, error) {
	s, err := newServer("single", c.net.IP("single"), c.lower, c.dir, 2)
	if err != nil {
		return nil, err
	}
	u := &newUser{cluster: c, s: s}
	if err := s.boot(ctx, c.net, c.deb); err != nil {
		return nil, err
	}
	if err := errors.Join(c.follow(s, c.manual.install[0][1:], "placement"), u.note("ashlar setup --yes --measure 0")); err != nil {
		return nil, err
	}
	in := s.installation(newOwner(c.net, s.name, localEndpoint, "ADMIN", u.secret))
	in.loss = "with the root secret"
	in.recover = func(ctx context.Context) error {
		if err := c.destroySystemDisk(ctx, s); err != nil {
			return err
		}
		return u.note(u.export + "; ashlar setup --recover --yes")
	}
	return in, nil
}

// withExamples takes the three servers of the earlier steps. One gets the examples again, without what they have added.
func (c *cluster) withExamples(context.Context) (*installation, error) {
	s := c.servers[1] // the first has the balancer
	c.asShipped = true
	if err := c.copyExamples(s, "placement", "daemon", "gateway"); err != nil {
		return nil, err
	}
	if _, err := s.sh(killServices); err != nil {
		return nil, err
	}
	in := s.installation(newOwner(c.net, s.name, localEndpoint, "ADMIN", strings.TrimSpace(c.secret)))
	in.loss, in.recover = "with the root secret, after the loss of all three", c.recoverByHand
	return in, nil
}

// copyExamples copies and edits the files of services.
func (c *cluster) copyExamples(s *server, services ...string) (err error) {
	for _, service := range services {
		err = errors.Join(err, c.follow(s, c.manual.start[0][:2], service))
	}
	return err
}

// recoverByHand follows "Everything but the data disks" of the recovery page.
func (c *cluster) recoverByHand(ctx context.Context) error {
	// With three hosts, the journal may be five seconds behind.
	if err := inOrder(ctx, func(ctx context.Context) error { return ashlar.Sleep(ctx, 6*time.Second) },
		func(ctx context.Context) error {
			return c.each(func(s *server) error { return c.destroySystemDisk(ctx, s) })
		},
		func(context.Context) error { return c.placement() }); err != nil {
		return err
	}
	first := c.servers[0]
	err := c.inTurn(func(s *server) error {
		if err := errors.Join(c.copyExamples(s, "daemon", "gateway"), c.secrets(s)); err != nil {
			return err
		}
		_, errStorage := c.join(s, "storage")
		_, errGateway := c.join(s, "gateway")
		_, err := s.sh("ashlar keyring recover")
		return errors.Join(errStorage, errGateway, err)
	})
	if err != nil {
		return err
	}
	return c.each(func(s *server) error {
		line := "timeout 180 ashlar recover serve && systemctl start ashlar-daemon"
		if s == first {
			line = fmt.Sprintf(`set -o pipefail; for a in %s %s; do timeout 120 bash -c "until : </dev/tcp/$a/7201; do sleep .2; done" 2>/dev/null || exit; done
ashlar recover --host-addresses %[1]s:7201,%[2]s:7201 2>&1 | while read -r line; do
  echo "$line"; [[ $line != *'systemctl start ashlar-daemon'* ]] || systemctl start --no-block ashlar-daemon
done`, c.servers[1].ip, c.servers[2].ip)
		}
		_, err := s.sh(line + " && systemctl start ashlar-gateway")
		return err
	})
}

// containers are those of one store.
type containers struct {
	*cluster
	tag   string
	nodes []string
	// env has the root key and the supplied key, and others is what somebody with a copy can set.
	env, others []string
	running     []*process
}

func (c *cluster) imageWays() []way {
	plain := func(secret string) []string {
		return []string{"ASHLAR_ACCESS_KEY=ADMIN", "ASHLAR_SECRET_KEY=" + secret}
	}
	minio := func(secret string) []string {
		return []string{"MINIO_ROOT_USER=ADMIN", "MINIO_ROOT_PASSWORD=" + secret}
	}
	single := func(node, tag string, root func(string) []string, key ...string) func(context.Context) (*installation, error) {
		return (&containers{cluster: c, tag: tag, nodes: []string{node}, env: append(root(ownersSecret), key...), others: root(othersSecret)}).install
	}
	peers := []string{"ASHLAR_PEERS=pod-0,pod-1,pod-2", "ASHLAR_PROBE_LISTEN=:7300"}
	chart := &containers{cluster: c, tag: "latest", nodes: []string{"pod-0", "pod-1", "pod-2"},
		env:    append(slices.Clone(peers), "ASHLAR_ACCESS_KEY_FILE=/auth/accessKey", "ASHLAR_SECRET_KEY_FILE=/auth/secretKey", "ASHLAR_CLUSTER_SECRET_FILE=/auth/clusterSecret"),
		others: slices.Concat(peers, plain(othersSecret), []string{"ASHLAR_CLUSTER_SECRET=" + othersSecret + othersSecret})}
	return []way{
		{"the image", single("plain", "latest", plain)},
		{"the image with `ASHLAR_KEYRING_FILE`", single("keyed", "latest", plain, "ASHLAR_KEYRING_FILE=/auth/keyring")},
		{"the tag `minio`", single("minio", "minio", minio)},
		{"the tag `minio` with `MINIO_KMS_SECRET_KEY`", single("kms", "minio", minio, "MINIO_KMS_SECRET_KEY=my-key:"+suppliedKey)},
		{"the chart: three pods and a cluster secret", chart.install},
	}
}

func (k *containers) volume(node string) string { return filepath.Join(k.images, "volumes", node) }
func (k *containers) auth() string              { return k.volume(k.nodes[0]) + ".auth" }

func (k *containers) install(context.Context) (*installation, error) {
	hosts := "127.0.0.1 localhost\n"
	for _, node := range k.nodes {
		hosts += k.net.IP(node) + " " + node + "\n"
	}
	err := os.MkdirAll(k.auth(), 0o755)
	for name, text := range map[string]string{"hosts": hosts, "accessKey": "ADMIN", "secretKey": ownersSecret, "clusterSecret": suppliedKey, "keyring": "sse-s3 mine " + suppliedKey + "\n"} {
		err = errors.Join(err, os.WriteFile(filepath.Join(k.auth(), name), []byte(text), 0o644))
	}
	in := &installation{owner: newOwner(k.net, k.nodes[0], localEndpoint, "ADMIN", ownersSecret), node: k.nodes[0],
		suppliedKey: len(k.env) > 2, copyServes: k.copyServes, recover: k.recover, loss: "with its variables, if `/data/disks` is left"}
	if len(k.nodes) > 1 {
		in.loss = "after the loss of one pod's entire volume"
	}
	for _, node := range k.nodes {
		in.disks, in.system = append(in.disks, k.volume(node)+"/disks"), append(in.system, k.volume(node))
	}
	if err = errors.Join(err, k.start("", k.env)); err != nil {
		return nil, err
	}
	if ended, err := k.await(context.Background(), in.owner); ended != nil || err != nil {
		return nil, errors.Join(err, errors.New(k.running[0].said()))
	}
	return in, nil
}

// start runs the containers on their volumes, whose names end with suffix.
func (k *containers) start(suffix string, env []string) error {
	for _, node := range k.nodes {
		own := env
		if len(k.nodes) > 1 {
			own = append(slices.Clone(env), "ASHLAR_NAME="+node)
		}
		p, err := k.runImage(node, k.tag, k.volume(node)+suffix, k.auth(), own)
		if err != nil {
			return err
		}
		k.running = append(k.running, p)
	}
	return nil
}

func (k *containers) kill() {
	for _, p := range k.running {
		p.kill()
	}
	k.running = nil
}

// await returns when the store serves, or with the first container if that has ended.
func (k *containers) await(ctx context.Context, o *owner) (ended *process, err error) {
	err = until(ctx, 3*time.Minute, func() error {
		if k.running[0].hasEnded() {
			ended = k.running[0]
			return nil
		}
		return o.ready(ctx)
	})
	return ended, err
}

func (k *containers) copyServes(ctx context.Context) (bool, error) {
	k.kill()
	defer k.kill()
	for _, node := range k.nodes {
		if _, err := run("cp", "-a", k.volume(node), k.volume(node)+".copy"); err != nil {
			return false, err
		}
	}
	if err := k.start(".copy", k.others); err != nil {
		return false, err
	}
	other := newOwner(k.net, k.nodes[0], localEndpoint, "ADMIN", othersSecret)
	ended, err := k.await(ctx, other)
	switch {
	case err != nil:
		return false, err
	case ended == nil:
		return true, until(ctx, time.Minute, func() error { return other.read(ctx, other.root) })
	case !strings.Contains(ended.said(), "sealed"):
		return false, errors.New("it has ended for another reason than its sealed keys: " + ended.said())
	}
	return false, nil
}

// recover keeps only the disks of a single container. A cluster loses one entire volume.
func (k *containers) recover(ctx context.Context) error {
	k.kill()
	volume := k.volume(k.nodes[0])
	if len(k.nodes) > 1 {
		return errors.Join(os.RemoveAll(volume), k.start("", k.env))
	}
	if _, err := run("find", volume, "-mindepth", "1", "-maxdepth", "1", "!", "-name", "disks", "-exec", "rm", "-r", "{}", "+"); err != nil {
		return err
	}
	p, err := k.runImage(k.nodes[0], k.tag, volume, k.auth(), k.env, "recover")
	if err == nil {
		_, err = p.wait(ctx)
	}
	if err != nil {
		return err
	}
	return k.start("", k.env)
}

func (c *cluster) withDev(ctx context.Context) (*installation, error) {
	dir := filepath.Join(c.images, "volumes", "dev")
	command := func(secret string, args ...string) (*process, error) {
		return start(c.net, "dev", c.dir, []string{"ASHLAR_ACCESS_KEY=ADMIN", "ASHLAR_SECRET_KEY=" + secret}, append([]string{filepath.Join(c.images, "latest/rootfs/usr/bin/ashlar")}, args...)...)
	}
	running, err := command(ownersSecret, "dev", "--dir", dir, "--hosts", "1", "--disks", "2", "--members", "3")
	if err != nil {
		return nil, err
	}
	in := &installation{owner: newOwner(c.net, "dev", localEndpoint, "ADMIN", ownersSecret), node: "dev", system: []string{dir}, loss: "after the loss of the metadata and the keyring in its directory"}
	if err := until(ctx, 3*time.Minute, func() error { return in.ready(ctx) }); err != nil {
		return nil, errors.Join(err, errors.New(running.said()))
	}
	in.disks, _ = filepath.Glob(dir + "/hosts/*/*.disk")
	in.copyServes = func(ctx context.Context) (bool, error) {
		if err := running.cmd.Process.Signal(os.Interrupt); err != nil {
			return false, err
		}
		<-running.ended
		if _, err := run("cp", "-a", dir, dir+".copy"); err != nil {
			return false, err
		}
		p, err := command(othersSecret, "dev", "--dir", dir+".copy")
		if err != nil {
			return false, err
		}
		defer p.kill()
		other := newOwner(c.net, "dev", localEndpoint, "ADMIN", othersSecret)
		return true, until(ctx, 3*time.Minute, func() error { return other.read(ctx, other.root) })
	}
	in.recover = func(ctx context.Context) error {
		if _, err := run("bash", "-c", `rm -r "$0"/{placement,hosts/*/state,etc/keyring}`, dir); err != nil {
			return err
		}
		for _, words := range [][]string{{"keyring", "recover"}, {"recover"}} {
			p, err := command(ownersSecret, append(words, "--dir", dir)...)
			if err == nil {
				_, err = p.wait(ctx)
			}
			if err != nil {
				return err
			}
		}
		_, err := command(ownersSecret, "dev", "--dir", dir)
		return err
	}
	return in, nil
}
