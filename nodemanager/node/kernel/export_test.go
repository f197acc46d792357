package kernel

// SetClosing marks the node as closing without stopping anything, or reverses that.
func (lp *Loop) SetClosing(closing bool) { lp.closed = closing }
