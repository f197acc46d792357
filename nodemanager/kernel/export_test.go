package kernel

// SetClosing marks the node as closing without stopping anything, or reverses that.
func (el *Loop) SetClosing(closing bool) { el.closed = closing }
