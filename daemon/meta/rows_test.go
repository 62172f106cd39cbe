package meta

import (
	"context"
	"errors"
	"io"
	"testing"
)

func TestRowsCrossEmptyPagesAndEndAtAnError(t *testing.T) {
	pages := map[string]ScanPage{
		"":  {Rows: []Row{{Key: []byte("a")}, {Key: []byte("b")}}, Next: []byte("c")},
		"c": {Next: []byte("d")},
		"d": {Rows: []Row{{Key: []byte("d")}}},
		"x": {Rows: []Row{{Key: []byte("x")}}, Next: []byte("broken")},
	}
	scan := Scanner(func(_ context.Context, req ScanRequest) (ScanPage, error) {
		if page, ok := pages[string(req.Start)]; ok {
			return page, nil
		}
		return ScanPage{Next: req.Start}, io.ErrUnexpectedEOF
	})
	for start, want := range map[string]string{"": "abd", "x": "x!"} {
		rows := scan.Rows(t.Context(), ScanRequest{Start: []byte(start)})
		for range 2 {
			got := ""
			for row, err := range rows {
				got += string(row.Key)
				if errors.Is(err, io.ErrUnexpectedEOF) {
					got += "!"
				}
			}
			if got != want {
				t.Errorf("from %q: %q, want %q", start, got, want)
			}
		}
	}
}
