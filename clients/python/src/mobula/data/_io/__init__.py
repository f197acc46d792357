"""Files: finding them, reading each format, and writing."""
