package keys

import (
	"bytes"
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"time"

	"golang.org/x/sync/errgroup"

	"ashlar"
	"ashlar/bench/s3"
)

const (
	// loadObjects go into one bulk request, and loadRequests are in flight.
	loadObjects  = 1000
	loadRequests = 6
	bodyBytes    = 1024
	// samplesPerStep of the bodies among savedEvery keys are read after a recovery.
	samplesPerStep = 25
)

// loadTo stores the keys from Filled up to n by bulk requests, and waits for the work that follows.
func (r *run) loadTo(ctx context.Context, n int, point *Checkpoint) error {
	before, err := r.cluster.usage()
	if err != nil {
		return err
	}
	point.Loaded = n - r.result.Filled
	for r.result.Filled < n {
		begin, from, end := time.Now(), r.result.Filled, min(n, r.result.Filled+savedEvery)
		all, ctx := errgroup.WithContext(ctx)
		all.SetLimit(loadRequests)
		for i := from; i < end; i += loadObjects {
			all.Go(func() error { return r.loadSome(ctx, i, min(end, i+loadObjects)) })
		}
		if err := all.Wait(); err != nil {
			return err
		}
		seconds := time.Since(begin).Seconds()
		point.LoadSeconds += seconds
		if err := r.saveLoaded(end); err != nil {
			return err
		}
		r.Progress(fmt.Sprintf("%d keys, %.0f loaded/s", end, float64(end-from)/seconds))
	}
	if err := errors.Join(r.awaitSplits(ctx, point), r.settle(ctx)); err != nil {
		return err
	}
	after, err := r.cluster.usage()
	if err != nil {
		return err
	}
	point.LoadServerCPU = (after.CPU - before.CPU).Seconds()
	r.Progress(point.loadLine())
	return nil
}

// loadSome stores the keys of one bulk request, and repeats those whose outcome is unknown.
func (r *run) loadSome(ctx context.Context, from, end int) error {
	c, err := r.cluster.client()
	if err != nil {
		return err
	}
	defer c.Close()
	var pending []int
	for i := from; i < end; i++ {
		pending = append(pending, i)
	}
	for try := 1; ctx.Err() == nil; try++ {
		if pending, err = r.sendBulk(c, pending); err == nil {
			return nil
		}
		if len(pending) == 0 || try == triesMax {
			return fmt.Errorf("bulk request, try %d: %w", try, err)
		}
		ashlar.Sleep(ctx, tryPause)
	}
	return ctx.Err()
}

// sendBulk sends keys in the format of package s3gw/bulk. With an error, it returns those that are
// worth sending again.
func (r *run) sendBulk(c *s3.Client, numbers []int) (again []int, err error) {
	var request, key []byte
	for _, i := range numbers {
		var body []byte
		if r.hasBody(i) {
			body = bodyOf(i)
		}
		key = appendKey(key[:0], r.Seed, i)
		request = append(binary.AppendUvarint(request, uint64(len(key))), key...)
		request = append(request, 0, 0) // no query, no headers
		request = append(binary.AppendUvarint(request, uint64(len(body))), body...)
	}
	response, err := c.Send("POST", "/"+bucket, "x-ashlar-bulk=", request)
	if status := s3.Status(err); status/100 == 4 || status == http.StatusNotImplemented {
		return nil, fmt.Errorf("%w; omit --bulk if --program is version 3 or older", err)
	} else if err != nil {
		return numbers, err
	}
	var results []struct {
		Status  int
		Message string
	}
	if json.Unmarshal(response, &results) != nil || len(results) != len(numbers) {
		return nil, fmt.Errorf("want %d results, got %.100q", len(numbers), response)
	}
	for at, result := range results {
		if result.Status == http.StatusOK {
			continue
		}
		err = fmt.Errorf("%s: status %d: %s", appendKey(nil, r.Seed, numbers[at]), result.Status, result.Message)
		if result.Status/100 != 5 {
			return nil, err
		}
		again = append(again, numbers[at])
	}
	return again, err
}

func (r *run) saveLoaded(end int) error {
	res, samples := r.result, len(r.result.Samples)+samplesPerStep
	for ; res.Filled < end; res.Filled++ {
		if !r.hasBody(res.Filled) {
			continue
		}
		res.Bodies++
		if len(res.Samples) < samples {
			res.Samples = append(res.Samples, res.Filled)
		}
	}
	return res.save(r.Dir)
}

func (r *run) hasBody(i int) bool { return r.BodyEvery > 0 && i%r.BodyEvery == 0 }

func bodyOf(i int) []byte {
	b := make([]byte, 0, bodyBytes)
	for x := mix(uint64(i)); len(b) < bodyBytes; x = mix(x) {
		b = binary.LittleEndian.AppendUint64(b, x)
	}
	return b
}

func (r *run) compareBodies() error {
	c, err := r.cluster.client()
	if err != nil {
		return err
	}
	defer c.Close()
	for _, i := range r.result.Samples {
		path := "/" + bucket + "/" + string(appendKey(nil, r.Seed, i))
		body, err := c.Do("GET", path, "")
		if err != nil {
			return fmt.Errorf("GET %s: %w", path, err)
		}
		if !bytes.Equal(body, bodyOf(i)) {
			return fmt.Errorf("GET %s: the body is not the one that was stored", path)
		}
	}
	return nil
}
