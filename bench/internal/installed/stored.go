package installed

// The space that real data takes on each server, with or without compression.

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"

	"ashlar"
	"ashlar/bench/s3"
)

// usedSteady is how long a server's used space must stay the same. Ashlar's comes with heartbeats.
const usedSteady = 3 * time.Second

// minioCompression makes MinIO compress every object, also an encrypted one.
var minioCompression = []string{
	"MINIO_COMPRESSION_ENABLE=on", "MINIO_COMPRESSION_ALLOW_ENCRYPTION=on", "MINIO_COMPRESSION_EXTENSIONS=*", "MINIO_COMPRESSION_MIME_TYPES=*",
}

// sample is the space that a server took for some objects.
type sample struct{ content, stored int64 }

// ashlarUsed returns the length of the live records on all disks.
func (s *side) ashlarUsed(ctx context.Context) (int64, error) {
	st, err := s.ashlarStatus(ctx)
	return st.Capacity.UsedBytes, err
}

// minioUsed returns the length of the files in all buckets.
func (s *side) minioUsed(context.Context) (sum int64, _ error) {
	err := eachFile(s.dir, func(path string) error {
		if inside, _ := filepath.Rel(s.dir, path); !strings.Contains(inside, "/ashlar-bench-") || strings.Contains(inside, "/.minio.sys/") {
			return nil
		}
		info, err := os.Stat(path)
		if err == nil {
			sum += info.Size()
		}
		return err
	})
	return sum, err
}

// steadyUsed waits until the used space differs from old and has stopped changing.
func (s *side) steadyUsed(ctx context.Context, old int64) (int64, error) {
	for last := old; ; {
		used, err := s.used(ctx)
		if err != nil || used != old && used == last {
			return used, err
		}
		last = used
		if err := ashlar.Sleep(ctx, usedSteady); err != nil {
			return 0, errors.Join(errors.New("the used space did not settle"), err)
		}
	}
}

// measureSamples stores a sample for each size. It must precede every delete, whose space could be
// freed meanwhile, so each sample stays until the later ones are measured.
func (s *side) measureSamples(ctx context.Context, sizes []int64) error {
	if len(sizes) == 0 || s.used == nil {
		return nil
	}
	trust, err := s3.Trust(s.CAFile, false)
	if err != nil {
		return err
	}
	before, err := s.steadyUsed(ctx, -1)
	if err != nil {
		return err
	}
	o := s3.Options{Endpoints: s.Endpoints, AccessKey: s.AccessKey, SecretKey: s.SecretKey, TLS: trust,
		Encryption: s.Server.Encryption, KMSKey: s.KMSKey, Bytes: sizes[0], Corpus: s.Corpus}
	return s3.StoreSample(ctx, o, func(bytes int64) error {
		after, err := s.steadyUsed(ctx, before)
		if err != nil {
			return err
		}
		s.samples = append(s.samples, sample{content: bytes, stored: after - before})
		return s.measureSamples(ctx, sizes[1:])
	})
}

// sampleLines returns a line for each size of sample.
func (s *Servers) sampleLines() (lines []string) {
	for i, size := range s.options.SampleSizes {
		var parts []string
		var content int64
		for _, d := range s.sides {
			if i < len(d.samples) {
				x := d.samples[i]
				content = x.content
				parts = append(parts, fmt.Sprintf("%s %s (%.1f %%)", d.Name, ashlar.FormatSize(x.stored), 100*float64(x.stored)/float64(x.content)))
			}
		}
		lines = append(lines, fmt.Sprintf("Stored for %s in objects of %s, with redundancy: %s.",
			ashlar.FormatSize(content), ashlar.FormatSize(size), strings.Join(parts, ", ")))
	}
	return lines
}
