// Package journal writes the log of a service to the journal of systemd, with
// priorities and fields.
//
// Text on standard error reaches the journal too, but as text: one cannot ask it
// for all warnings, or for one disk. The native protocol is a datagram of fields
// to a socket, see systemd.journal-fields(7). A record becomes
//
//	MESSAGE      its text, then its attributes as key=value, for people
//	PRIORITY     3 error, 4 warning, 5 notice, 6 info, 7 debug
//	CODE, DISK…  each attribute under its name in capitals
//	MESSAGE_ID   from the attribute "event" or else "code", if it is in capitals: by it
//	             `journalctl -x` finds the explanation in ashlar.catalog
//
// New returns a handler only for a process whose standard error is the journal.
// The package knows no service.
//
// go-systemd recognizes the journal and defines the priorities. Its Send is not used, because
// it keeps one value for each field: a record that names both its own host and a peer must be
// found under either.
package journal

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"log/slog"
	"net"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"syscall"

	sdjournal "github.com/coreos/go-systemd/v22/journal"
)

const (
	// Socket is where the journal listens.
	Socket = "/run/systemd/journal/socket"
	// LevelNotice is for events that an operator should know of but need not act on.
	LevelNotice = slog.LevelInfo + 2
	// fieldBytesMax bounds one field: a datagram must not be too long.
	fieldBytesMax = 32 << 10
	// nameBytesMax is the journal's own bound on the name of a field.
	nameBytesMax = 64
)

// New returns a handler that writes to the journal, or the handler otherwise if standard
// error is not the journal. That handler also gets the records that the journal does not accept.
func New(level slog.Leveler, otherwise slog.Handler) slog.Handler {
	if connected, err := sdjournal.StderrIsJournalStream(); err != nil || !connected {
		return otherwise
	}
	h, err := open(Socket, level, otherwise)
	if err != nil {
		return otherwise
	}
	return h
}

// MessageID returns the MESSAGE_ID of a code.
func MessageID(code string) string {
	id := sha256.Sum256([]byte("ashlar: " + code))
	id[6], id[8] = id[6]&0x0f|0x40, id[8]&0x3f|0x80 // as systemd-id128(1) makes them
	return hex.EncodeToString(id[:16])
}

// handler implements slog.Handler.
type handler struct {
	*output
	text      slog.Handler // prints attributes into output.line
	otherwise slog.Handler
	fields    []byte // of the logger's own attributes
	event     string
	group     string // of the attributes that follow
}

// output is shared by a logger and those that were made from it.
type output struct {
	socket string
	mu     sync.Mutex // guards what follows
	conn   *net.UnixConn
	line   bytes.Buffer
}

func open(socket string, level slog.Leveler, otherwise slog.Handler) (*handler, error) {
	h := &handler{output: &output{socket: socket}, otherwise: otherwise}
	if err := h.dial(); err != nil {
		return nil, err
	}
	h.text = slog.NewTextHandler(&h.line, &slog.HandlerOptions{Level: level, ReplaceAttr: func(groups []string, a slog.Attr) slog.Attr {
		if len(groups) == 0 && (a.Key == slog.TimeKey || a.Key == slog.LevelKey || a.Key == slog.MessageKey) {
			return slog.Attr{}
		}
		return a
	}})
	return h, nil
}

func (o *output) dial() (err error) {
	o.conn, err = net.DialUnix("unixgram", nil, &net.UnixAddr{Name: o.socket, Net: "unixgram"})
	return err
}

// send sends a datagram, once more if the journal's socket was created again.
func (o *output) send(fields []byte) error {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.conn != nil {
		_, err := o.conn.Write(fields)
		if err == nil || errors.Is(err, syscall.EMSGSIZE) {
			return err
		}
		o.conn.Close()
	}
	if err := o.dial(); err != nil {
		o.conn = nil
		return err
	}
	_, err := o.conn.Write(fields)
	return err
}

// Enabled implements slog.Handler.
func (h *handler) Enabled(ctx context.Context, level slog.Level) bool {
	return h.text.Enabled(ctx, level)
}

// WithGroup implements slog.Handler.
func (h *handler) WithGroup(name string) slog.Handler {
	next := *h
	next.text, next.otherwise, next.group = h.text.WithGroup(name), h.otherwise.WithGroup(name), h.group+name+"_"
	return &next
}

// WithAttrs implements slog.Handler.
func (h *handler) WithAttrs(attrs []slog.Attr) slog.Handler {
	next := *h
	next.text, next.otherwise, next.fields = h.text.WithAttrs(attrs), h.otherwise.WithAttrs(attrs), bytes.Clone(h.fields)
	for _, a := range attrs {
		next.add(h.group, a)
	}
	return &next
}

// Handle implements slog.Handler.
func (h *handler) Handle(ctx context.Context, r slog.Record) error {
	h.mu.Lock()
	h.line.Reset()
	err := h.text.Handle(ctx, r)
	message := r.Message + " " + h.line.String()
	h.mu.Unlock()
	if err != nil {
		return err
	}
	one := *h
	one.fields = bytes.Clone(h.fields)
	r.Attrs(func(a slog.Attr) bool { one.add(h.group, a); return true })
	one.field("MESSAGE", strings.TrimSpace(message))
	one.field("PRIORITY", strconv.Itoa(int(priority(r.Level))))
	one.field("SYSLOG_IDENTIFIER", "ashlar")
	if one.event != "" {
		one.field("MESSAGE_ID", MessageID(one.event))
	}
	if h.send(one.fields) != nil {
		return h.otherwise.Handle(ctx, r)
	}
	return nil
}

func priority(l slog.Level) sdjournal.Priority {
	switch {
	case l >= slog.LevelError:
		return sdjournal.PriErr
	case l >= slog.LevelWarn:
		return sdjournal.PriWarning
	case l >= LevelNotice:
		return sdjournal.PriNotice
	case l >= slog.LevelInfo:
		return sdjournal.PriInfo
	}
	return sdjournal.PriDebug
}

var (
	notInNames = regexp.MustCompile(`[^A-Z0-9_]`)
	capitals   = regexp.MustCompile(`^[A-Z][A-Z0-9_]*$`)
)

// add appends an attribute as a field, or those of its group.
func (h *handler) add(group string, a slog.Attr) {
	v := a.Value.Resolve()
	if v.Kind() == slog.KindGroup {
		if a.Key != "" {
			group += a.Key + "_"
		}
		for _, member := range v.Group() {
			h.add(group, member)
		}
		return
	}
	text := v.String()
	if (a.Key == "event" || a.Key == "code" && h.event == "") && group == "" && capitals.MatchString(text) {
		h.event = text
	}
	// Names that begin with _ or a digit are reserved for the journal.
	name := strings.TrimLeft(notInNames.ReplaceAllString(strings.ToUpper(group+a.Key), "_"), "_0123456789")
	name = name[:min(len(name), nameBytesMax)]
	if name != "" && name != "MESSAGE" && name != "PRIORITY" {
		h.field(name, text)
	}
}

// field appends a field in the form that may hold anything: its name, its length, its value.
func (h *handler) field(name, value string) {
	value = strings.ToValidUTF8(value[:min(len(value), fieldBytesMax)], "?") // others are shown as blobs
	h.fields = append(append(h.fields, name...), '\n')
	h.fields = binary.LittleEndian.AppendUint64(h.fields, uint64(len(value)))
	h.fields = append(append(h.fields, value...), '\n')
}
