package mq

import "time"

const (
	firstWindowBytes = 256 << 10
	minWindowBytes   = 16 << 10
	maxWindowBytes   = 4 << 20
	// A request that is received within fastReceipt shows that the link can carry more, and one after slowReceipt less.
	fastReceipt = 500 * time.Millisecond
	slowReceipt = 2 * time.Second
	// refusalLifetime is how long requests stay below a size that was refused. The broker's limit may be raised again.
	refusalLifetime = time.Minute
)

// A window limits the bytes that are on their way to a broker.
//
// HTTP/2 shares a link evenly between requests. With more bytes in flight than the link carries within a deadline, all requests
// would therefore time out together, and so would their retries. The window follows the time that requests take to arrive.
type window struct {
	sizeBytes int64
	// acceptedBytes is half the size of the request that was refused for its size at refusedAt.
	acceptedBytes int64
	refusedAt     time.Time
}

// requestBytes is the size at which a request is cut. Each request gets an equal share of the window. A request that was cut to
// a small remainder would arrive quickly even on a slow link, and would make the window grow.
func (w *window) requestBytes(now time.Time) int64 {
	share := w.sizeBytes / maxUnreceivedCount
	if now.Sub(w.refusedAt) < refusalLifetime {
		return min(share, w.acceptedBytes)
	}
	return share
}

// grow doubles the window. formedAtBytes is the window that had limited the request, so that concurrent requests count once.
func (w *window) grow(formedAtBytes int64) {
	if w.sizeBytes == formedAtBytes {
		w.sizeBytes = min(2*w.sizeBytes, maxWindowBytes)
	}
}

// shrink halves the window, and likewise counts concurrent requests once.
func (w *window) shrink(formedAtBytes int64) {
	w.sizeBytes = max(min(w.sizeBytes, formedAtBytes/2), minWindowBytes)
}

func (w *window) noteRefusal(sizeBytes int64, now time.Time) {
	w.acceptedBytes = min(w.requestBytes(now), sizeBytes/2)
	w.refusedAt = now
}
