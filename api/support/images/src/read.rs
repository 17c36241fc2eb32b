//! Reads images. One that is to be shown much smaller is reduced while it is read: all of its
//! pixels are never in memory.

use std::io::Cursor;

use bytes::Bytes;
use image::metadata::Orientation;
use image::{
    ColorType, DynamicImage, GrayAlphaImage, GrayImage, ImageDecoder, ImageFormat, ImageReader,
    Limits, RgbImage, RgbaImage,
};
use jpeg_decoder::{CodingProcess, PixelFormat};

use super::PreviewError;

/// Pixels of an image, at most: a photo of 8,000 by 6,250.
const PIXELS_MAX: u64 = 50_000_000;
/// Memory for one decoded image, bytes: 50 million pixels with 4 bytes each, and what the decoder
/// needs beside them.
const DECODED_BYTES_MAX: u64 = 320 << 20;
/// By what the sides of a JPEG image can be divided while it is read.
const JPEG_DIVISORS: [u32; 3] = [8, 4, 2];
/// The same for PNG, at most: more pixels have no room in a sum.
const PNG_DIVISOR_MAX: u32 = 256;

/// An image whose pixels are not read yet.
pub(super) struct ImageSource {
    content: Bytes,
    pub(super) format: ImageFormat,
    /// Width and height, as they are stored.
    pub(super) size: (u32, u32),
    /// How it is to be turned.
    pub(super) orientation: Orientation,
    /// Its colour profile.
    pub(super) profile: Option<Vec<u8>>,
    /// Its first row is complete only with the last byte: a progressive JPEG, an interlaced PNG.
    is_layered: bool,
}

impl ImageSource {
    /// Reads what stands before the pixels.
    pub(super) fn open(content: Bytes) -> Result<Self, PreviewError> {
        let (format, size, orientation, profile) = {
            let (format, mut decoder) = decoder(&content)?;
            let size = decoder.dimensions();
            if u64::from(size.0) * u64::from(size.1) > PIXELS_MAX
                || decoder.total_bytes() > DECODED_BYTES_MAX
            {
                return Err(PreviewError::TooLarge);
            }
            // An image that says nothing of either is shown as it is.
            let orientation = decoder.orientation().unwrap_or(Orientation::NoTransforms);
            (format, size, orientation, decoder.icc_profile().ok().flatten())
        };
        let is_layered = match format {
            ImageFormat::Jpeg => jpeg_info(&content)
                .is_none_or(|info| info.coding_process != CodingProcess::DctSequential),
            ImageFormat::Png => png::Decoder::new(Cursor::new(&content))
                .read_header_info()
                .map_or(true, |info| info.interlaced),
            _ => true,
        };
        Ok(Self { content, format, size, orientation, profile, is_layered })
    }

    /// By what the sides are divided while the image is read, so that it is at least of `size`.
    fn divisor(&self, size: (u32, u32)) -> u32 {
        let most = (self.size.0 / size.0.max(1)).min(self.size.1 / size.1.max(1));
        match self.format {
            ImageFormat::Jpeg => JPEG_DIVISORS.into_iter().find(|one| *one <= most).unwrap_or(1),
            ImageFormat::Png if !self.is_layered => most.clamp(1, PNG_DIVISOR_MAX),
            _ => 1,
        }
    }

    /// The size in which [`ImageSource::read`] returns the image.
    pub(super) fn read_size(&self, size: (u32, u32)) -> (u32, u32) {
        let by = self.divisor(size);
        (self.size.0.div_ceil(by), self.size.1.div_ceil(by))
    }

    /// Bytes that [`ImageSource::read`] takes at most, the image that it returns included.
    pub(super) fn read_bytes_max(&self, size: (u32, u32)) -> u64 {
        let pixels = |(width, height): (u32, u32)| u64::from(width) * u64::from(height);
        match (self.format, self.is_layered) {
            // Coefficients of two bytes for each colour, and the colours.
            (ImageFormat::Jpeg, true) => 9 * pixels(self.size),
            // The coefficients of rows that wait for a thread.
            (ImageFormat::Jpeg, false) => 6 * pixels(self.size),
            (ImageFormat::Png, _) => 4 * pixels(self.read_size(size)),
            _ => 9 * pixels(self.size),
        }
    }

    /// The image, at least of `size` if it is that large, and how much of its width and height is
    /// filled: its last pixels may stand for a part of a square.
    pub(super) fn read(
        &self,
        size: (u32, u32),
    ) -> Result<(DynamicImage, (f64, f64)), PreviewError> {
        let by = self.divisor(size);
        let reduced = match self.format {
            ImageFormat::Png => Some(self.read_png(by)?),
            ImageFormat::Jpeg if by > 1 => read_jpeg(&self.content, by),
            _ => None,
        };
        let (image, by) = match reduced {
            Some(image) => (image, by),
            // The other decoder knows more sorts of JPEG, and bears some damage.
            None => (DynamicImage::from_decoder(decoder(&self.content)?.1)?, 1),
        };
        let by = f64::from(by);
        Ok((image, (f64::from(self.size.0) / by, f64::from(self.size.1) / by)))
    }

    /// A PNG image with 8 bits for each colour, and sides divided by `by`.
    fn read_png(&self, by: u32) -> Result<DynamicImage, PreviewError> {
        let broken = |error: png::DecodingError| PreviewError::NotAnImage(error.to_string());
        let mut decoder = png::Decoder::new(Cursor::new(&self.content));
        decoder.set_transformations(png::Transformations::normalize_to_color8());
        let mut reader = decoder.read_info().map_err(broken)?;
        let color = match reader.output_color_type().0 {
            png::ColorType::Grayscale => ColorType::L8,
            png::ColorType::GrayscaleAlpha => ColorType::La8,
            png::ColorType::Rgb | png::ColorType::Indexed => ColorType::Rgb8,
            png::ColorType::Rgba => ColorType::Rgba8,
        };
        if by == 1 {
            let mut pixels = vec![0; reader.output_buffer_size().ok_or(PreviewError::TooLarge)?];
            reader.next_frame(&mut pixels).map_err(broken)?;
            return image_of(color, self.size, pixels);
        }
        let mut rows = RowReducer::new(self.size, usize::from(color.bytes_per_pixel()), by);
        while let Some(row) = reader.next_row().map_err(broken)? {
            rows.add(row.data());
        }
        let size = (self.size.0.div_ceil(by), self.size.1.div_ceil(by));
        image_of(color, size, rows.finish())
    }
}

fn decoder(content: &[u8]) -> Result<(ImageFormat, impl ImageDecoder + '_), PreviewError> {
    let mut reader = ImageReader::new(Cursor::new(content))
        .with_guessed_format()
        .map_err(|error| PreviewError::NotAnImage(error.to_string()))?;
    let Some(format) = reader.format() else {
        return Err(PreviewError::NotAnImage("unknown image format".to_owned()));
    };
    let mut limits = Limits::default();
    limits.max_alloc = Some(DECODED_BYTES_MAX);
    reader.limits(limits);
    Ok((format, reader.into_decoder()?))
}

fn image_of(
    color: ColorType,
    (width, height): (u32, u32),
    pixels: Vec<u8>,
) -> Result<DynamicImage, PreviewError> {
    let image = match color {
        ColorType::L8 => GrayImage::from_raw(width, height, pixels).map(DynamicImage::from),
        ColorType::La8 => GrayAlphaImage::from_raw(width, height, pixels).map(DynamicImage::from),
        ColorType::Rgb8 => RgbImage::from_raw(width, height, pixels).map(DynamicImage::from),
        _ => RgbaImage::from_raw(width, height, pixels).map(DynamicImage::from),
    };
    image.ok_or_else(|| PreviewError::NotAnImage("the image data is truncated".to_owned()))
}

fn jpeg_info(content: &[u8]) -> Option<jpeg_decoder::ImageInfo> {
    let mut decoder = jpeg_decoder::Decoder::new(content);
    decoder.read_info().ok()?;
    decoder.info()
}

/// A JPEG image whose sides are divided by `by`, one of [`JPEG_DIVISORS`].
fn read_jpeg(content: &[u8], by: u32) -> Option<DynamicImage> {
    let mut decoder = jpeg_decoder::Decoder::new(content);
    decoder.read_info().ok()?;
    let info = decoder.info()?;
    let color = match info.pixel_format {
        PixelFormat::L8 => ColorType::L8,
        PixelFormat::RGB24 => ColorType::Rgb8,
        _ => return None,
    };
    let side = |pixels: u16| u16::try_from(u32::from(pixels).div_ceil(by)).unwrap_or(pixels);
    let (width, height) = decoder.scale(side(info.width), side(info.height)).ok()?;
    let pixels = decoder.decode().ok()?;
    image_of(color, (width.into(), height.into()), pixels).ok()
}

/// Makes one pixel of each square of an image that comes row by row.
struct RowReducer {
    /// Pixels of a row.
    width: usize,
    /// Bytes of a pixel.
    channels: usize,
    /// Pixels of a square's side.
    by: usize,
    /// The sums of the squares that are not complete.
    sums: Vec<u32>,
    /// Rows in these sums.
    rows: usize,
    reduced: Vec<u8>,
}

impl RowReducer {
    fn new((width, height): (u32, u32), channels: usize, by: u32) -> Self {
        let (width, height, by) = (width as usize, height as usize, by as usize);
        let row_bytes = width.div_ceil(by) * channels;
        Self {
            width,
            channels,
            by,
            sums: vec![0; row_bytes],
            rows: 0,
            reduced: Vec::with_capacity(row_bytes * height.div_ceil(by)),
        }
    }

    fn add(&mut self, row: &[u8]) {
        let squares = row.chunks(self.by * self.channels);
        for (sums, pixels) in self.sums.chunks_exact_mut(self.channels).zip(squares) {
            for pixel in pixels.chunks_exact(self.channels) {
                sums.iter_mut().zip(pixel).for_each(|(sum, value)| *sum += u32::from(*value));
            }
        }
        self.rows += 1;
        if self.rows == self.by {
            self.end_squares();
        }
    }

    fn end_squares(&mut self) {
        for (square, sums) in self.sums.chunks_exact_mut(self.channels).enumerate() {
            // The last one may be narrower.
            let width = self.by.min(self.width - square * self.by);
            let pixels = u32::try_from(width * self.rows).unwrap_or(u32::MAX);
            for sum in sums {
                // A mean of bytes is a byte.
                self.reduced.push(((*sum + pixels / 2) / pixels) as u8);
                *sum = 0;
            }
        }
        self.rows = 0;
    }

    fn finish(mut self) -> Vec<u8> {
        if self.rows > 0 {
            self.end_squares();
        }
        self.reduced
    }
}
