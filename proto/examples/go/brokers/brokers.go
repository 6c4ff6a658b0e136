// Package brokers keeps one connection to a cluster, and retries calls that are safe to repeat.
package brokers

import (
	"context"
	"log"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/keepalive"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
)

const pauseMin = 250 * time.Millisecond

// The codes with which gRPC itself reports a broken or silent connection.
var connectionCodes = []codes.Code{codes.Unavailable, codes.DeadlineExceeded, codes.Canceled, codes.Internal}

// Cluster is used by one goroutine at a time.
type Cluster struct {
	addresses []string
	current   int
	conn      *grpc.ClientConn
}

// New takes addresses that are separated by commas.
func New(addresses string) *Cluster {
	return &Cluster{addresses: strings.Split(addresses, ",")}
}

// Retry repeats a call until it succeeds, its error is permanent, or ctx ends. The call returns its
// trailers with its error.
func (cluster *Cluster) Retry(ctx context.Context, call func(*grpc.ClientConn) (metadata.MD, error)) error {
	for {
		if err := cluster.connect(); err != nil {
			return err
		}
		trailers, err := call(cluster.conn)
		if err == nil || !mayRetry(err, trailers) {
			return err
		}
		log.Print(err)

		pause := pauseMin
		if slices.Contains(connectionCodes, status.Code(err)) {
			// This includes a broker that answers, but is shutting down or cannot reach the others.
			cluster.Close()
			cluster.current = (cluster.current + 1) % len(cluster.addresses)
		} else if ms, err := strconv.Atoi(Trailer(trailers, "mq-retry-after-ms")); err == nil {
			pause = max(pause, time.Duration(ms)*time.Millisecond)
		}
		select {
		case <-time.After(pause):
		case <-ctx.Done():
			return err
		}
	}
}

// Close closes the connection.
func (cluster *Cluster) Close() {
	if cluster.conn != nil {
		cluster.conn.Close()
		cluster.conn = nil
	}
}

// Trailer returns the value of a trailer, or "".
func Trailer(trailers metadata.MD, name string) string {
	return strings.Join(trailers.Get(name), ",")
}

func (cluster *Cluster) connect() (err error) {
	if cluster.conn == nil {
		cluster.conn, err = grpc.NewClient(cluster.addresses[cluster.current],
			grpc.WithTransportCredentials(insecure.NewCredentials()),
			// Pings detect a broker that hangs, in time for a worker to resume its session elsewhere.
			grpc.WithKeepaliveParams(keepalive.ClientParameters{Time: 10 * time.Second, Timeout: 5 * time.Second}),
			grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(math.MaxInt32)))
	}
	return err
}

func mayRetry(err error, trailers metadata.MD) bool {
	retriable := Trailer(trailers, "mq-retriable")
	if retriable == "" {
		return slices.Contains(connectionCodes, status.Code(err))
	}
	return retriable == "true" || Trailer(trailers, "mq-reason") == "OUTCOME_UNKNOWN"
}
