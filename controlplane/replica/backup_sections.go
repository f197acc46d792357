package replica

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"slices"
)

// A section is a sequence of frames, of which only the last is empty. So it can be written before its length is known.
// A frame is the length of its data (4 bytes), the CRC-32 of the data (4 bytes) and the data.
const (
	frameHead     = 4 + 4
	frameBytesMax = 1 << 20
)

// sectionWriter writes sections. Once a write has failed, all further writes fail.
type sectionWriter struct {
	w   io.Writer
	err error
}

// Write adds bytes to the current section.
func (sw *sectionWriter) Write(b []byte) (int, error) {
	for data := range slices.Chunk(b, frameBytesMax) {
		if sw.frame(data); sw.err != nil {
			return 0, sw.err
		}
	}
	return len(b), sw.err
}

func (sw *sectionWriter) frame(data []byte) {
	if sw.err == nil {
		head := binary.LittleEndian.AppendUint32(nil, uint32(len(data)))
		_, sw.err = sw.w.Write(append(binary.LittleEndian.AppendUint32(head, crc32.ChecksumIEEE(data)), data...))
	}
}

// end ends the current section.
func (sw *sectionWriter) end() { sw.frame(nil) }

// text writes a whole section.
func (sw *sectionWriter) text(s string) {
	_, _ = sw.Write([]byte(s[:min(len(s), textBytesMax)])) // The caller checks err.
	sw.end()
}

// textBytesMax limits a section that is a path or an error.
const textBytesMax = 4 << 10

// sectionReader reads one section.
type sectionReader struct {
	r      io.Reader
	buffer []byte
	unread []byte // of the current frame
	ended  bool
}

// Read implements io.Reader.
func (sr *sectionReader) Read(b []byte) (int, error) {
	for len(sr.unread) == 0 {
		if sr.ended {
			return 0, io.EOF
		}
		if err := sr.nextFrame(); errors.Is(err, io.EOF) {
			return 0, io.ErrUnexpectedEOF
		} else if err != nil {
			return 0, err
		}
	}
	n := copy(b, sr.unread)
	sr.unread = sr.unread[n:]
	return n, nil
}

func (sr *sectionReader) nextFrame() error {
	var head [frameHead]byte
	if _, err := io.ReadFull(sr.r, head[:]); err != nil {
		return err
	}
	size := binary.LittleEndian.Uint32(head[:])
	if size > frameBytesMax {
		return fmt.Errorf("it is damaged: a frame has %d bytes", size)
	}
	sr.buffer = slices.Grow(sr.buffer[:0], int(size))[:size]
	if _, err := io.ReadFull(sr.r, sr.buffer); err != nil {
		return err
	}
	if crc32.ChecksumIEEE(sr.buffer) != binary.LittleEndian.Uint32(head[4:]) {
		return errors.New("it is damaged: a checksum does not match")
	}
	sr.unread, sr.ended = sr.buffer, size == 0
	return nil
}

// readText reads a section that sectionWriter.text has written.
func readText(r io.Reader) (string, error) {
	text, err := io.ReadAll(io.LimitReader(&sectionReader{r: r}, textBytesMax+1))
	if err == nil && len(text) > textBytesMax {
		err = errors.New("it is damaged: a text is too long")
	}
	return string(text), err
}
