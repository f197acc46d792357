package artifact

import (
	"crypto/sha256"
	"hash/maphash"
	"io"
	"io/fs"
	"os"
	"slices"
	"sync"
)

// hashesKept is how many files a hashCache remembers.
const hashesKept = 16

var checksumSeed = maphash.MakeSeed()

// hashCache remembers the SHA-256 hashes of the files that were hashed last. Without the processor's SHA instructions,
// hashing a program takes several times as long as the rest of a short job.
//
// It does not trust a file's times, which some file systems round or fix. It reads the file again, and compares a
// checksum that is much faster to compute. The zero value is ready, and it is safe for concurrent use.
type hashCache struct {
	mu    sync.Mutex   // guards files
	files []hashedFile // the most recently hashed file is last
}

type hashedFile struct {
	info     fs.FileInfo
	checksum uint64
	hash     [sha256.Size]byte
}

// hash returns the SHA-256 hash of the file that info describes, and content reads.
func (c *hashCache) hash(info fs.FileInfo, content io.ReaderAt) ([]byte, error) {
	var checksum maphash.Hash
	checksum.SetSeed(checksumSeed)
	if known, ok := c.find(info); ok {
		if _, err := io.Copy(&checksum, io.NewSectionReader(content, 0, info.Size())); err != nil {
			return nil, err
		}
		if checksum.Sum64() == known.checksum {
			return known.hash[:], nil
		}
		checksum.Reset()
	}
	h := sha256.New() // Both come from one reading, because the file may change meanwhile.
	if _, err := io.Copy(io.MultiWriter(h, &checksum), io.NewSectionReader(content, 0, info.Size())); err != nil {
		return nil, err
	}
	hash := h.Sum(nil)
	c.add(hashedFile{info: info, checksum: checksum.Sum64(), hash: [sha256.Size]byte(hash)})
	return hash, nil
}

func (c *hashCache) find(info fs.FileInfo) (hashedFile, bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, f := range c.files {
		if os.SameFile(f.info, info) && f.info.Size() == info.Size() {
			return f, true
		}
	}
	return hashedFile{}, false
}

func (c *hashCache) add(f hashedFile) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.files = slices.DeleteFunc(c.files, func(old hashedFile) bool { return os.SameFile(old.info, f.info) })
	c.files = append(c.files[max(0, len(c.files)+1-hashesKept):], f)
}
