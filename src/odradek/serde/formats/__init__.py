"""One module per registry format. Each has a subclass of `codec.Codec`, and is imported only when its format is used."""
