package bench

import (
	"fmt"
	"slices"

	"ashlar/bench/internal/installed"
	"ashlar/bench/peers"
	"ashlar/bench/s3"
)

// useContent makes the objects parts of the files of --content. Servers that the command starts are
// also measured for the space that the sizes of the rows take.
func useContent(paths []string, o *peers.Options, start *installed.Options) (err error) {
	if len(paths) == 0 {
		return nil
	}
	if o.Corpus, err = s3.ReadCorpus(paths); err != nil {
		return fmt.Errorf("--content: %w", err)
	}
	start.Corpus = o.Corpus
	for _, row := range o.Rows {
		if size := s3.MovedBytes(row.Operation, row.ObjectBytes); size > 0 && !slices.Contains(start.SampleSizes, size) {
			start.SampleSizes = append(start.SampleSizes, size)
		}
	}
	return nil
}
