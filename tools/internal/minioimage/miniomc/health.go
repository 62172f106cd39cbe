package miniomc

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"time"

	"ashlar"
	"ashlar/tools/internal/cli/ui"
)

const probeTimeout = 10 * time.Second

// probe asks for a health path. An unknown alias stands for the container's own server.
func (s *session) probe(a alias, path string) error {
	ctx, cancel := context.WithTimeout(s.ctx, probeTimeout)
	defer cancel()
	if checked, err := s.ownCheck(ctx, cmp.Or(a.host(), "localhost"), path); checked {
		return err
	}
	if a.URL == "" {
		return errors.ErrUnsupported
	}
	r, err := http.NewRequestWithContext(ctx, http.MethodGet, strings.TrimSuffix(a.URL, "/")+path, nil)
	if err != nil {
		return err
	}
	resp, err := s.http.Do(r)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		return errors.New(resp.Status)
	}
	return nil
}

// ready waits without a limit, as MinIO's does.
func ready(s *session) error {
	name, path := strings.TrimSuffix(s.Operands[0], "/"), "/minio/health/cluster"
	if s.Has("cluster-read") {
		path += "/read"
	}
	for shown := ""; ; {
		switch err := s.probe(s.aliases[name], path); {
		case err == nil:
			return s.report(fields{"alias": name, "healthy": true}, "The cluster '%s' is ready", name)
		case err == errors.ErrUnsupported:
			return errNoAlias(name)
		case err.Error() != shown:
			shown = err.Error()
			fmt.Fprintf(s.Err, "Waiting for '%s': %s\n", name, shown)
		}
		if err := ashlar.Sleep(s.ctx, 250*time.Millisecond); err != nil {
			return err
		}
	}
}

func ping(s *session, v *server) error {
	count, errCount := s.Number("count", 0)
	failuresMax, errFailures := s.Number("error-count", 0)
	interval, errInterval := s.Number("interval", 1)
	if err := cmp.Or(errCount, errFailures, errInterval); err != nil {
		return err
	}
	for n, failures := 1, 0; ; n++ {
		err := s.probe(s.aliases[v.alias], "/minio/health/live")
		if err == nil {
			failures = 0
			err = s.report(fields{"counter": n}, "%3d: %s status=ok", n, v.client.Endpoint)
		} else {
			failures++
		}
		if n == count || err == nil && s.Has("exit") || err != nil && failures == failuresMax {
			return err
		}
		if err := ashlar.Sleep(s.ctx, time.Duration(interval)*time.Second); err != nil {
			return err
		}
	}
}

func serverInfo(s *session, v *server) error {
	var raw json.RawMessage
	if err := v.admin(http.MethodGet, "info", nil, nil, &raw); err != nil {
		return err
	}
	var info struct {
		Servers []struct {
			Endpoint, State string
			Uptime          int64
		}
		Backend struct{ OnlineDisks, OfflineDisks int }
	}
	if err := json.Unmarshal(raw, &info); err != nil {
		return err
	}
	var text string
	for _, host := range info.Servers {
		text += s.sprintf("%s: %s\n   Uptime: %v\n", host.Endpoint, host.State, time.Duration(host.Uptime)*time.Second)
	}
	return s.reportText(fields{"info": raw}, text+s.sprintf("%s online, %s offline", ui.Count(info.Backend.OnlineDisks, "drive"), ui.Count(info.Backend.OfflineDisks, "drive")))
}
