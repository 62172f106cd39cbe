package s3gw

import (
	"cmp"
	"context"
	"encoding/json"
	"net/http"
	"time"

	"ashlar/s3gw/replication"
	"ashlar/s3gw/replication/replicator"
	"ashlar/s3gw/store"
)

// What operators ask about the replication of a bucket.

func getReplicationStatus(c *call) error {
	feed, err := c.feedOf(replication.Setting, noReplication())
	if err != nil {
		return err
	}
	list, err := c.s.replicator.Status(c.ctx, feed)
	if err != nil {
		return err
	}
	return c.respondWithLines(func(out *lines) error { return out.Line(list) })
}

func resyncReplication(c *call) error {
	err := c.subscribe(replicator.Reader, func(b store.Access) ([]byte, error) {
		config, err := replication.Decode(b.Setting(replication.Setting))
		if config == nil || err != nil {
			return nil, cmp.Or(err, error(noReplication()))
		}
		config.Resync = c.s.now().UTC()
		return json.Marshal(config)
	})
	if err != nil {
		return err
	}
	return c.empty(http.StatusNoContent)
}

func verifyReplication(c *call) error {
	feed, err := c.feedOf(replication.Setting, noReplication())
	if err != nil {
		return err
	}
	return c.respondWithLines(func(out *lines) (err error) {
		ctx, cancel := context.WithCancel(c.ctx)
		defer cancel()
		findings := make(chan replicator.Finding) // closed by the goroutine, when failed is set
		var failed error
		go func() {
			defer close(findings)
			failed = c.s.replicator.Verify(ctx, feed, c.query.Value("prefix"), c.query.Value("deep") == "true", func(f replicator.Finding) { findings <- f })
		}()
		for beat := time.Tick(traceBeat); ; {
			f, open := replicator.Finding{Type: replicator.Alive}, true
			select {
			case f, open = <-findings:
			case <-beat:
			}
			if !open {
				break
			}
			if err == nil {
				err = cmp.Or(out.Line(f), out.Flush())
			}
			if err != nil {
				cancel()
			}
		}
		if err = cmp.Or(err, failed); err != nil {
			return err
		}
		return out.Line(replicator.Finding{Type: replicator.End})
	})
}
