package stripe

// Active reports whether clients read or write through this coordinator now.
func (c *Coordinator) Active() bool {
	uploads, reads := c.UnderWay()
	return uploads+reads > 0 || c.creating.Load() > 0 || c.fetching.Load() > 0
}

// UnderWay returns how many bodies are written and read through this coordinator now.
func (c *Coordinator) UnderWay() (uploads, reads int) {
	c.uploads.mu.Lock()
	uploads = len(c.uploads.all)
	c.uploads.mu.Unlock()
	c.streams.mu.Lock()
	defer c.streams.mu.Unlock()
	return uploads, len(c.streams.all)
}
