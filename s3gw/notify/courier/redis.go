package courier

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/gomodule/redigo/redis"

	"ashlar/s3gw/notify"
	"ashlar/s3gw/trust"
)

// The formats of a Redis target. Their names and their contents are those that MinIO's receivers expect.
const (
	formatAccess    = "access"
	formatNamespace = "namespace"
)

const (
	redisConnsMax = 16
	// redisIdleMax is below the times after which servers and firewalls usually drop a connection.
	redisIdleMax = 30 * time.Second
)

// redisTarget appends events to a list, or keeps the last event of each object in a hash.
type redisTarget struct {
	pool        *redis.Pool
	key, format string
	// failed replaces all connections, because after a restart or a failover the idle ones are useless too.
	failed atomic.Bool
}

func checkRedis(c *Config) error {
	host, port, _ := net.SplitHostPort(c.Address) // it also splits redis://HOST
	if number, err := strconv.ParseUint(port, 10, 16); err != nil || number == 0 || host == "" || strings.ContainsAny(host, "/@, ") || c.Topic == "" {
		return errors.New("redis needs address (HOST:PORT) and topic, the Redis key")
	}
	switch {
	case c.Format != formatAccess && c.Format != formatNamespace:
		return fmt.Errorf("format %q: want access for a list of events, or namespace for a hash of objects", c.Format)
	case c.TokenFile != "":
		return errors.New("redis has no tokens: use password-file")
	case c.User != "" && c.PasswordFile == "":
		return errors.New("user needs password-file")
	case c.PasswordFile != "" && c.readable():
		return errReadable
	}
	return nil
}

func redisClient(c *Config) (connect, error) {
	options, err := c.redisOptions()
	if err != nil {
		return nil, err
	}
	open := func(ctx context.Context) (redis.Conn, error) {
		return redis.DialContext(ctx, "tcp", c.Address, options...)
	}
	return func(context.Context) (client, error) {
		pool := &redis.Pool{DialContext: open, MaxActive: redisConnsMax, MaxIdle: redisConnsMax, Wait: true, IdleTimeout: redisIdleMax}
		return &redisTarget{pool: pool, key: c.Topic, format: c.Format}, nil
	}, nil
}

func (c *Config) redisOptions() ([]redis.DialOption, error) {
	password, err := secret(c.PasswordFile)
	if err != nil {
		return nil, err
	}
	dialer := dial
	if c.TLS || c.CAFile != "" {
		roots, err := trust.TLS(c.CAFile)
		if err != nil {
			return nil, err
		}
		dialer = dialTLS(roots)
	}
	return []redis.DialOption{redis.DialContextFunc(dialer), redis.DialUsername(c.User), redis.DialPassword(password)}, nil
}

func (r *redisTarget) send(ctx context.Context, e *notify.Event, record []byte) error {
	name, args, err := r.command(e, record)
	if err != nil {
		return err
	}
	conn, err := r.pool.GetContext(ctx)
	if err == nil {
		defer conn.Close()
		_, err = redis.DoContext(conn, ctx, name, args...)
	}
	if e.Name == notify.Test && forbids(err, name) { // a user who may only write still gets the events
		return nil
	}
	if err != nil {
		r.failed.Store(true)
	}
	return err
}

// forbids reports whether an error says that the user may not run a command on any key.
func forbids(err error, command string) bool {
	reply, _ := errors.AsType[redis.Error](err)
	return strings.HasPrefix(string(reply), "NOPERM") && strings.Contains(string(reply), "'"+strings.ToLower(command)+"' command")
}

// command returns the Redis command that stores an event.
func (r *redisTarget) command(e *notify.Event, record []byte) (name string, args []any, err error) {
	field := e.Bucket + "/" + e.Key
	switch {
	case e.AuditRecords != "" && r.format == formatAccess:
		return "RPUSH", []any{r.key, record}, nil
	case e.AuditRecords != "":
		return "HSET", []any{r.key, e.ID, record}, nil
	case e.Name == notify.Test && r.format == formatAccess: // the formats have no place for it, so it checks the key's type
		return "LLEN", []any{r.key}, nil
	case e.Name == notify.Test:
		return "HLEN", []any{r.key}, nil
	case r.format == formatNamespace && (e.Name == notify.Delete || e.Name == notify.Expired):
		return "HDEL", []any{r.key, field}, nil
	}
	var message struct{ Records []json.RawMessage }
	if err := json.Unmarshal(record, &message); err != nil {
		return "", nil, err
	}
	if r.format == formatNamespace {
		value, err := json.Marshal(message)
		return "HSET", []any{r.key, field, value}, err
	}
	value, err := json.Marshal([]map[string]any{{"Event": message.Records, "EventTime": e.At.UTC().Format("2006-01-02T15:04:05.000Z")}})
	return "RPUSH", []any{r.key, value}, err
}

func (r *redisTarget) lost() bool { return r.failed.Load() }

func (r *redisTarget) close() { r.pool.Close() }
