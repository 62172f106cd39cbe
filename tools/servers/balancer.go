package main

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
)

// balancer is the endpoint of HAProxy, which runs on the first server.
func (c *cluster) balancer() string { return "https://" + c.servers[0].ip }

// certificate is the file here that has the balancer's certificate.
func (c *cluster) certificate() string { return filepath.Join(c.dir, "s3.pem") }

var balanced = regexp.MustCompile(`(?m)^  server g1 10\.0\.2\.1:9000.*\n`)

// balance puts HAProxy in front of the gateways: the block of the page below what Debian's
// package has in its file, and a certificate that the reader of the manual supplies.
func (c *cluster) balance() error {
	page, err := blocks(proxiesPage, "HAProxy", "")
	if err != nil {
		return err
	}
	text := strings.Join(page[0], "\n") + "\n"
	line := balanced.FindString(text)
	if line == "" {
		return fmt.Errorf("%s has no server g1 at 10.0.2.1:9000", proxiesPage)
	}
	gateways := ""
	for i, s := range c.servers {
		gateways += strings.NewReplacer("g1", fmt.Sprintf("g%d", i+1), "10.0.2.1", s.ip).Replace(line)
	}
	text = strings.Replace(text, line, gateways, 1)
	text = regexp.MustCompile(`(?m)^  server .* 10\.0\.2\..*\n`).ReplaceAllString(text, "")

	s := c.servers[0]
	if err := s.change("/etc/haproxy/haproxy.cfg", func(own string) (string, error) { return own + "\n" + text, nil }); err != nil {
		return err
	}
	_, err = s.sh("cd /etc/haproxy && openssl req -x509 -newkey rsa:2048 -nodes -days 2 -subj /CN=s3 -addext subjectAltName=IP:" + s.ip +
		" -keyout s3.key -out s3.crt && cat s3.crt s3.key > s3.pem && systemctl restart haproxy")
	if err != nil {
		return err
	}
	pem, err := os.ReadFile(s.path("/etc/haproxy/s3.crt"))
	if err != nil {
		return err
	}
	return os.WriteFile(c.certificate(), pem, 0o644)
}

// storeThrough stores and reads objects through the balancer, one of them with an encryption key of the
// client's. The gateways accept that only if they trust the balancer's report that the client used TLS.
func (c *cluster) storeThrough() error {
	if err := c.store(c.balancer()); err != nil {
		return err
	}
	if err := c.aws(c.balancer(), "mb", "s3://sealed"); err != nil {
		return err
	}
	return c.aws(c.balancer(), "cp", filepath.Join(c.dir, "objects/small"), "s3://sealed/",
		"--sse-c", "AES256", "--sse-c-key", "a key of 32 bytes for one object")
}
