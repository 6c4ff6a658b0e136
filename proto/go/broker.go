package mq

import (
	"slices"
	"sync"

	"google.golang.org/grpc"
)

// maxConnectionStreams is below the limits of brokers (256) and of nginx (128). gRPC would silently queue further calls.
const maxConnectionStreams = 100

// A broker has the connections to one address. Streams and long polls could use up a connection, so they do not share the one
// for sends and other short calls.
type broker struct {
	address string
	options []grpc.DialOption
	calls   *grpc.ClientConn

	// mu guards the fields below, and those of the connections.
	mu          sync.Mutex
	connections []*connection
	isClosed    bool
}

// A connection carries long-lived calls.
type connection struct {
	*grpc.ClientConn
	broker       *broker
	streamsCount int
	// A retired connection gets no further calls, and is closed when its last one ends.
	isRetired bool
}

func newBroker(address string, options []grpc.DialOption) (*broker, *Error) {
	b := &broker{address: address, options: options}
	var err *Error
	b.calls, err = b.dial()
	return b, err
}

func (b *broker) dial() (*grpc.ClientConn, *Error) {
	// With passthrough, each connection attempt resolves the name again, as a restarted container requires.
	conn, err := grpc.NewClient("passthrough:///"+b.address, b.options...)
	if err != nil {
		return nil, invalid("%s: %v", b.address, err)
	}
	return conn, nil
}

// lease returns a connection with room for one more call, which must release it.
func (b *broker) lease() (*connection, *Error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.isClosed {
		return nil, closedError()
	}

	for _, c := range b.connections {
		if !c.isRetired && c.streamsCount < maxConnectionStreams {
			c.streamsCount++
			return c, nil
		}
	}

	conn, err := b.dial()
	if err != nil {
		return nil, err
	}
	c := &connection{ClientConn: conn, broker: b, streamsCount: 1}
	b.connections = append(b.connections, c)
	return c, nil
}

func (b *broker) close() {
	b.mu.Lock()
	connections := b.connections
	b.connections = nil
	b.isClosed = true
	b.mu.Unlock()

	// Close fails only if it was called before.
	_ = b.calls.Close()
	for _, c := range connections {
		_ = c.Close()
	}
}

func (c *connection) release() {
	c.broker.mu.Lock()
	defer c.broker.mu.Unlock()
	c.streamsCount--
	c.closeIfUnused()
}

// retire makes later calls use a new connection, which a load balancer can route to another broker.
func (c *connection) retire() {
	c.broker.mu.Lock()
	defer c.broker.mu.Unlock()
	c.isRetired = true
	c.closeIfUnused()
}

func (c *connection) closeIfUnused() {
	if c.isRetired && c.streamsCount == 0 {
		c.broker.connections = slices.DeleteFunc(c.broker.connections, func(other *connection) bool { return other == c })
		go c.Close() // closing waits for a peer that does not read
	}
}
