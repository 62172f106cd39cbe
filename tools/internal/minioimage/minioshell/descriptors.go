package minioshell

// Redirections to sockets and descriptors.

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"net"
	"os"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
	"mvdan.cc/sh/v3/interp"
)

const (
	descriptorDir  = "/dev/fd/"
	connectTimeout = time.Minute
)

var standardStreams = map[string]string{"/dev/stdin": descriptorDir + "0", "/dev/stdout": descriptorDir + "1", "/dev/stderr": descriptorDir + "2"}

// stream is an open file that has no descriptor.
type stream struct {
	io.ReadCloser
	io.Writer
}

// open opens the file of a redirection, or one that is sourced.
func (s *script) open(ctx context.Context, path string, flags int, mode os.FileMode) (f io.ReadWriteCloser, err error) {
	if name, ok := strings.CutPrefix(path, sourced); ok {
		return s.openSourced(ctx, name)
	}
	if address, ok := strings.CutPrefix(path, "/dev/tcp/"); ok {
		f, err = connect(ctx, address)
	} else if number, ok := strings.CutPrefix(cmp.Or(standardStreams[path], path), descriptorDir); ok {
		f, err = s.descriptor(interp.HandlerCtx(ctx), number)
	} else {
		return interp.DefaultOpenHandler()(ctx, path, flags, mode)
	}
	if err != nil {
		return nil, &os.PathError{Op: "open", Path: path, Err: err} // any other type would end the script
	}
	return f, nil
}

func connect(ctx context.Context, address string) (*os.File, error) {
	host, port, _ := strings.Cut(address, "/")
	conn, err := (&net.Dialer{Timeout: connectTimeout}).DialContext(ctx, "tcp", net.JoinHostPort(host, port))
	if err != nil {
		return nil, err
	}
	defer conn.Close()
	return conn.(*net.TCPConn).File()
}

// descriptor returns a copy that the caller closes.
func (s *script) descriptor(in interp.HandlerContext, number string) (io.ReadWriteCloser, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if f := s.mu.files[number]; f != nil {
		return duplicate(f)
	}
	switch standard := map[string]any{"0": in.Stdin, "1": in.Stdout, "2": in.Stderr}[number].(type) {
	case *os.File:
		return duplicate(standard)
	case io.Writer: // of a command substitution
		return stream{io.NopCloser(strings.NewReader("")), standard}, nil
	}
	return nil, syscall.EBADF
}

// duplicate avoids File.Fd, after which reads cannot be interrupted.
func duplicate(f *os.File) (*os.File, error) {
	raw, err := f.SyscallConn()
	if err != nil {
		return nil, err
	}
	var copied int
	errControl := raw.Control(func(fd uintptr) { copied, err = unix.FcntlInt(fd, unix.F_DUPFD_CLOEXEC, 0) })
	if err := cmp.Or(errControl, err); err != nil {
		return nil, err
	}
	return os.NewFile(uintptr(copied), f.Name()), nil
}

var openFlags = map[string]int{"<>": os.O_RDWR | os.O_CREATE, ">": os.O_WRONLY | os.O_CREATE | os.O_TRUNC, ">>": os.O_WRONLY | os.O_CREATE | os.O_APPEND}

// setDescriptor opens, copies or closes one for the entire script.
func (s *script) setDescriptor(ctx context.Context, number, operator, target string) error {
	if strings.HasSuffix(operator, "&") {
		target = descriptorDir + target
	}
	var file *os.File
	if target != descriptorDir+"-" {
		opened, err := s.open(ctx, target, openFlags[operator], 0o666)
		if err != nil {
			return err
		}
		if file, _ = opened.(*os.File); file == nil {
			return fmt.Errorf("exec: this shell cannot copy %s inside $(...)", target)
		}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.mu.files[number].Close() // nil if it was not open
	s.mu.files[number] = file
	return nil
}
