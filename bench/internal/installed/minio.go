package installed

import (
	"context"
	"crypto/rand"
	"encoding/base64"
	"fmt"
	"net/http"
	"os/exec"
	"path/filepath"

	"ashlar/bench/s3"
	"ashlar/internal/subprocess"
)

const minioPort = 9101

// minio starts a node for each host. Clients are spread over all of them.
func (s *side) minio(ctx context.Context) (err error) {
	data, parity := s.code()
	s.About = fmt.Sprintf("a process for each host, EC:%d", parity)
	s.traits = map[string]string{
		redundancy: fmt.Sprint(data, "+", parity),
		reads:      "through the page cache",
		flushes:    "each file, but not its directory",
		endpoints:  "one",
	}
	certs := filepath.Join(s.dir, "certs")
	env := []string{
		"HOME=" + s.dir, "MINIO_ROOT_USER=" + s.AccessKey, "MINIO_ROOT_PASSWORD=" + s.SecretKey,
		fmt.Sprint("MINIO_STORAGE_CLASS_STANDARD=EC:", parity), "MINIO_BROWSER=off", "MINIO_UPDATE=off",
		"MINIO_CI_CD=1", // permits directories on the root file system
	}
	if s.Server.Encryption != "" {
		key := make([]byte, 32)
		rand.Read(key)
		env = append(env, "MINIO_KMS_SECRET_KEY="+kmsKey+":"+base64.StdEncoding.EncodeToString(key))
	}
	s.used = s.minioUsed
	if s.Compress {
		env = append(env, minioCompression...)
	}
	if s.TLS == TLSAll {
		if s.CAFile, _, err = writeCertificate(certs); err != nil {
			return err
		}
		env = append(env, "SSL_CERT_FILE="+s.CAFile)
	}
	var nodes, drives []string
	for n := range s.Hosts {
		nodes = append(nodes, fmt.Sprint(address, ":", minioPort+n))
		s.Endpoints = append(s.Endpoints, s.scheme()+"://"+nodes[n])
		for d := range s.disksPerHost() {
			drive := fmt.Sprintf("%s/n%dd%d", s.dir, n, d)
			if s.Hosts > 1 {
				drive = s.Endpoints[n] + drive
			}
			drives = append(drives, drive)
		}
	}
	s.offerRebuild(minioVictim(s.dir + "/n0d1"))
	if s.Hosts > 1 {
		s.internal, s.traits[endpoints] = nodes, "one on each host"
	}
	for _, node := range nodes {
		cmd := exec.Command(s.program, append([]string{"server", "--address", node, "--certs-dir", certs}, drives...)...)
		cmd.Env = env
		if _, err := s.run(cmd, subprocess.Options{}); err != nil {
			return err
		}
	}
	for _, endpoint := range s.Endpoints {
		// A node responds with 200 when it has a write quorum.
		if err := s.await(ctx, func() error { return s.get(ctx, endpoint+"/minio/health/cluster") }); err != nil {
			return err
		}
	}
	return nil
}

// get returns an error unless the server responds to a GET with 200.
func (s *side) get(ctx context.Context, url string) error {
	trust, err := s3.Trust(s.CAFile, false)
	if err != nil {
		return err
	}
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return err
	}
	resp, err := (&http.Transport{DisableKeepAlives: true, TLSClientConfig: trust}).RoundTrip(req)
	if err != nil {
		return err
	}
	resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		return fmt.Errorf("GET %s: %s", url, resp.Status)
	}
	return nil
}
