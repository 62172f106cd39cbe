package main

import (
	"crypto/sha256"
	"embed"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"sync"
)

// javascript are the programs that drive the clients for JavaScript, and the
// packages that they need.
//
//go:embed js
var javascript embed.FS

// npmPackages returns a folder node_modules with the packages of the lock file. They
// are installed once, into the user's cache.
var npmPackages = sync.OnceValues(func() (string, error) {
	lock, err := javascript.ReadFile("js/package-lock.json")
	if err != nil {
		return "", err
	}
	cache, err := os.UserCacheDir()
	if err != nil {
		return "", err
	}
	cache = filepath.Join(cache, "ashlar-clients")
	modules := filepath.Join(cache, fmt.Sprintf("npm-%.6x", sha256.Sum256(lock)), "node_modules")
	if _, err := os.Stat(modules); err == nil {
		return modules, nil
	}
	if err := os.MkdirAll(cache, 0o755); err != nil {
		return "", err
	}
	dir, err := os.MkdirTemp(cache, "installing-")
	if err != nil {
		return "", err
	}
	defer os.RemoveAll(dir)
	if err := copyJavaScript(dir); err != nil {
		return "", err
	}
	npm := exec.Command("npm", "ci", "--ignore-scripts", "--no-audit", "--no-fund")
	npm.Dir = dir
	if out, err := npm.CombinedOutput(); err != nil {
		return "", fmt.Errorf("npm ci: %w: %s", err, out)
	}
	// Another process may have been faster.
	if err := os.Rename(dir, filepath.Dir(modules)); err != nil && !errors.Is(err, fs.ErrExist) {
		return "", err
	}
	return modules, nil
})

// copyJavaScript writes the embedded files to a folder.
func copyJavaScript(dir string) error {
	files, err := fs.Sub(javascript, "js")
	if err != nil {
		return err
	}
	return os.CopyFS(dir, files)
}

// prepareJavaScript makes a folder in which the programs find their packages.
func prepareJavaScript(dir string) error {
	modules, err := npmPackages()
	if err != nil {
		return err
	}
	if err := copyJavaScript(dir); err != nil {
		return err
	}
	return os.Symlink(modules, filepath.Join(dir, "node_modules"))
}

// checkNode runs one of the programs with Node.js.
func (s *suite) checkNode(program string, environment ...string) {
	if _, err := exec.LookPath("npm"); err != nil {
		s.check("is installed", errors.New("npm is not installed: install Node.js 26, which includes it"))
		return
	}
	if !s.installed("node", "nodejs", "-p", "`Node.js ${process.version}`") {
		return
	}
	dir := filepath.Join(s.dir, "js")
	if err := prepareJavaScript(dir); err != nil {
		s.check("its packages are installed", err)
		return
	}
	bucket := s.bucket("b")
	defer s.undisturbed().deleteBucket(bucket)
	arguments := []string{filepath.Join(dir, program), s.endpoint, bucket}
	for _, f := range s.files {
		arguments = append(arguments, f.path)
	}
	s.checksOf(environment, "node", arguments...)
}

func (s *suite) checkSDK3() { s.checkNode("sdk3.mjs") }
func (s *suite) checkSDK2() {
	s.checkNode("sdk2.mjs", "AWS_SDK_JS_SUPPRESS_MAINTENANCE_MODE_MESSAGE=1")
}
func (s *suite) checkMinioJS() { s.checkNode("minio.mjs") }

// findChromium prefers the headless shell, which spends no CPU time on the windows of a browser.
func findChromium() (string, error) {
	if path, err := exec.LookPath("chromium-headless-shell"); err == nil {
		return path, nil
	}
	return exec.LookPath("chromium")
}

// checkBrowser lets a page in Chromium use presigned URLs and forms.
func (s *suite) checkBrowser() {
	path, err := findChromium()
	if err != nil {
		s.check("is installed", errors.New("chromium is not installed: apt-get install chromium"))
		return
	}
	s.checkNode("browser.mjs", "CHROMIUM="+path)
}
