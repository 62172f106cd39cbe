package diskfaults

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"

	"ashlar"
)

// Load reads the history from a file, to which Save writes from then on. A missing file is an empty
// history, and so is one for which it returns an error. It does nothing if that file is loaded already.
func (h *History) Load(path string) error {
	h.mu.Lock()
	loaded := h.path == path
	h.mu.Unlock()
	if loaded {
		return nil
	}
	r, err := read(path)
	h.mu.Lock()
	defer h.mu.Unlock()
	h.path, h.r, h.unsaved = path, r, false
	return err
}

func read(path string) (record, error) {
	text, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return record{}, nil
	}
	if err != nil {
		return record{}, err
	}
	var r record
	if err := json.Unmarshal(text, &r); err != nil {
		return record{}, fmt.Errorf("%s: %w", path, err)
	}
	return r, nil
}

// Save writes the history if it has changed. Only one goroutine may call it at a time.
func (h *History) Save() error {
	h.mu.Lock()
	path, r, unsaved := h.path, h.r, h.unsaved
	h.unsaved = false
	h.mu.Unlock()
	if !unsaved || path == "" {
		return nil
	}
	text, err := json.Marshal(r)
	if err == nil {
		err = ashlar.WriteFile(path, text, 0o600)
	}
	if err != nil {
		h.mu.Lock()
		h.unsaved = true
		h.mu.Unlock()
	}
	return err
}
