package courier

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"ashlar"
	"ashlar/s3gw/notify"
	"ashlar/s3gw/textfile"
)

const (
	// filesLook is how often a target's files are checked for changes.
	filesLook = time.Second
	// connectPause is for how long every Send returns the error of a failed attempt to connect.
	connectPause = time.Second
	// stuckAfter is when a client that sends nothing any more is replaced, whatever it waits
	// for.
	stuckAfter = time.Minute
	// lateMax is for how long a client may continue a Send whose context has ended. One that takes longer
	// is closed.
	lateMax = 500 * time.Millisecond
	// pingEvery is how long a server may be silent before it is asked for a sign of life,
	// and pingWait how long that may take. Without it all events could wait for one dead
	// connection.
	pingEvery, pingWait = 2 * time.Second, 4 * time.Second
)

// connect opens a client. It returns soon after ctx has ended.
type connect func(ctx context.Context) (client, error)

// client is a library's connection to a target, with the secrets that were current when it was opened.
type client interface {
	// send returns nil when the target has stored the record durably.
	send(ctx context.Context, e *notify.Event, record []byte) error
	// lost reports that the client will never send again, or should not.
	lost() bool
	// close ends whatever the client does.
	close()
}

// target keeps one session, and replaces it when it is of no use any more.
type target struct {
	cfg   Config
	ctx   context.Context // ends by Close
	end   context.CancelFunc
	tasks sync.WaitGroup // all goroutines
	mu    struct {
		sync.Mutex
		connect connect
		// files is the content from which connect was built, and looked is when they were last read.
		// unusable says why the newest ones were rejected.
		files    [3]string
		looked   time.Time
		unusable error
		session  *session // nil: none is open
	}
}

func newTarget(c Config) (*target, error) {
	t := &target{cfg: c}
	t.mu.files, t.mu.looked = c.files(), time.Now()
	var err error
	if t.mu.connect, err = kinds[c.Kind].client(&c); err != nil {
		return nil, err
	}
	t.ctx, t.end = context.WithCancel(context.Background())
	return t, nil
}

// files is the content of the files that a target needs.
func (c *Config) files() (content [3]string) {
	for i, path := range []string{c.TokenFile, c.PasswordFile, c.CAFile} {
		if path != "" {
			b, err := textfile.Read(path)
			content[i] = fmt.Sprint(string(b), err)
		}
	}
	return content
}

// Close implements Target.
func (t *target) Close() {
	t.mu.Lock()
	t.end()
	t.mu.Unlock()
	t.tasks.Wait()
}

// Send implements Target.
func (t *target) Send(ctx context.Context, e *notify.Event, record []byte) error {
	s, unusable, err := t.take()
	if err == nil {
		err = t.sendBy(ctx, s, e, record)
	}
	if err == nil {
		return nil
	}
	if unusable != nil {
		err = fmt.Errorf("%w; the files of the target have changed and cannot be used: %w", err, unusable)
	}
	return ashlar.E(t.cfg.Kind+": send", "", ashlar.Unavailable, err)
}

// sendBy sends by a session that take returned. It leaves nothing behind: a client that continues after
// ctx has ended is closed.
func (t *target) sendBy(ctx context.Context, s *session, e *notify.Event, record []byte) error {
	sent := make(chan error, 1)
	go func() {
		defer t.tasks.Done()
		defer s.sends.Done()
		sent <- s.send(ctx, e, record)
	}()
	select {
	case err := <-sent:
		return err
	case <-ctx.Done():
	}
	select {
	case err := <-sent:
		return err
	case <-time.After(lateMax):
		s.end()
		return ctx.Err()
	}
}

// take returns the session for one more Send, which is counted in it and in tasks.
func (t *target) take() (s *session, unusable, err error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.ctx.Err() != nil {
		return nil, nil, errors.New("the target is closed")
	}
	t.lookLocked()
	if t.mu.session == nil || t.mu.session.over() {
		t.retireLocked()
		t.mu.session = t.openLocked()
	}
	t.mu.session.sends.Add(1)
	t.tasks.Add(1)
	return t.mu.session, t.mu.unusable, nil
}

// lookLocked replaces the session if the target's files have changed. Files that cannot be
// used leave the old ones in force.
func (t *target) lookLocked() {
	if time.Since(t.mu.looked) < filesLook {
		return
	}
	t.mu.looked = time.Now()
	files := t.cfg.files()
	if files == t.mu.files {
		return
	}
	t.mu.files = files
	c, err := kinds[t.cfg.Kind].client(&t.cfg)
	t.mu.unusable = err
	if err != nil {
		return
	}
	t.mu.connect = c
	t.retireLocked()
}

// retireLocked ends the session when those that use it are done.
func (t *target) retireLocked() {
	if old := t.mu.session; old != nil {
		t.mu.session = nil
		t.tasks.Go(func() { old.sends.Wait(); old.end() })
	}
}

// session is the life of one client, from the attempt to connect until it is closed.
type session struct {
	ctx   context.Context // ends with the session
	end   context.CancelFunc
	sends sync.WaitGroup
	// ready is closed when one of client and err is set, at failed.
	ready  chan struct{}
	client client
	err    error
	failed time.Time
	// stuck is since when every Send has failed; nil: the last one did not.
	stuck atomic.Pointer[time.Time]
}

// openLocked begins to connect. The attempt continues after the Send that needed it has timed out, so that
// a slow target is connected for the next one.
func (t *target) openLocked() *session {
	s := &session{ready: make(chan struct{})}
	s.ctx, s.end = context.WithCancel(t.ctx)
	connect := t.mu.connect
	t.tasks.Go(func() {
		defer s.end()
		s.client, s.err = connect(s.ctx)
		s.failed = time.Now()
		close(s.ready)
		if s.err == nil {
			<-s.ctx.Done()
			s.client.close()
		}
	})
	return s
}

// over reports that the next Send needs another session.
func (s *session) over() bool {
	select {
	case <-s.ready:
	default:
		return s.ctx.Err() != nil
	}
	if s.err != nil {
		return time.Since(s.failed) >= connectPause
	}
	stuck := s.stuck.Load()
	return s.ctx.Err() != nil || s.client.lost() || stuck != nil && time.Since(*stuck) >= stuckAfter
}

func (s *session) send(ctx context.Context, e *notify.Event, record []byte) error {
	select {
	case <-s.ready:
	case <-ctx.Done():
		return fmt.Errorf("there is no connection yet: %w", ctx.Err())
	}
	if s.err != nil {
		return s.err
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(s.ctx, cancel)()
	err := s.client.send(ctx, e, record)
	if err == nil {
		s.stuck.Store(nil)
	} else {
		s.stuck.CompareAndSwap(nil, new(time.Now()))
	}
	return err
}
