//! Resized copies of images, within bounds of pixels and memory.

use bytes::Bytes;
use fast_image_resize::pixels::{U8, U8x2, U8x3, U8x4};
use fast_image_resize::{
    FilterType, IntoImageView, IntoImageViewMut, PixelTrait, ResizeAlg, ResizeOptions, Resizer,
};
use image::codecs::jpeg::JpegEncoder;
use image::codecs::png::PngEncoder;
use image::codecs::webp::WebPEncoder;
use image::metadata::Orientation;
use image::{ColorType, DynamicImage, ImageEncoder, ImageError, ImageFormat};

use super::read::ImageSource;

/// Where a colour profile names its colour space (ICC.1, 7.2).
const PROFILE_SPACE: std::ops::Range<usize> = 16..20;

/// How an image fills the asked size.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub enum PreviewFit {
    /// Fills the size; what stands over is cut off on both sides.
    #[default]
    Cover,
    /// Lies within the size.
    Contain,
    /// Has exactly the size; the aspect ratio changes.
    Fill,
}

/// The format of a preview.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum PreviewFormat {
    /// JPEG.
    Jpeg,
    /// PNG.
    Png,
    /// Lossless WebP.
    WebP,
}

impl PreviewFormat {
    /// The media type.
    pub fn content_type(self) -> &'static str {
        match self {
            Self::Jpeg => "image/jpeg",
            Self::Png => "image/png",
            Self::WebP => "image/webp",
        }
    }

    /// The format in which an image of this one is shown.
    fn of(source: ImageFormat) -> Self {
        match source {
            ImageFormat::Jpeg => Self::Jpeg,
            ImageFormat::WebP => Self::WebP,
            _ => Self::Png,
        }
    }
}

/// The preview that is asked for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct PreviewRequest {
    /// Pixels. Without it, and without a height, the image keeps its size.
    pub width: Option<u32>,
    /// Pixels.
    pub height: Option<u32>,
    /// How the image fills the size.
    pub fit: PreviewFit,
    /// Of JPEG, 20 to 100.
    pub quality: u8,
    /// That of the image without one.
    pub format: Option<PreviewFormat>,
}

impl PreviewRequest {
    /// A number for these values, the same at every node.
    pub fn digest(&self) -> u32 {
        let [a, b, c, d, ..] = *blake3::hash(format!("{self:?}").as_bytes()).as_bytes();
        u32::from_be_bytes([a, b, c, d])
    }
}

/// Why there is no preview.
#[derive(Debug)]
pub enum PreviewError {
    /// The content is no image of a known format, or a damaged one.
    NotAnImage(String),
    /// The image exceeds the limit on pixels or memory.
    TooLarge,
}

impl From<ImageError> for PreviewError {
    fn from(error: ImageError) -> Self {
        match error {
            ImageError::Limits(_) => Self::TooLarge,
            other => Self::NotAnImage(other.to_string()),
        }
    }
}

/// A preview that can be made: what stands before the pixels of its image has been read.
pub struct PreviewPlan {
    source: ImageSource,
    wanted: PreviewRequest,
    /// The size that the image is scaled to, before it is turned.
    size: (u32, u32),
    /// The part in the middle that is shown.
    shown: (u32, u32),
}

impl PreviewPlan {
    /// A preview of the image in `content`.
    pub fn new(content: Bytes, wanted: PreviewRequest) -> Result<Self, PreviewError> {
        let source = ImageSource::open(content)?;
        let turned = |(width, height): (u32, u32)| match source.orientation {
            Orientation::Rotate90
            | Orientation::Rotate270
            | Orientation::Rotate90FlipH
            | Orientation::Rotate270FlipH => (height, width),
            _ => (width, height),
        };
        let (size, shown) = sizes(turned(source.size), &wanted);
        let size = turned(size);
        Ok(Self { source, wanted, size, shown })
    }

    /// Bytes of memory that [`PreviewPlan::make`] takes at most.
    pub fn bytes_max(&self) -> u64 {
        let pixels = |(width, height): (u32, u32)| u64::from(width) * u64::from(height);
        let read = self.source.read_size(self.size);
        // The image as it was read, scaled in one direction, and in both.
        let scaling = 4 * (pixels(read) + pixels((self.size.0, read.1)) + pixels(self.size));
        // The image in the colours of the format, and what becomes of it.
        let encoding = 12 * pixels(self.size);
        self.source.read_bytes_max(self.size).max(scaling).max(encoding)
    }

    /// The preview and its format.
    pub fn make(self) -> Result<(Vec<u8>, PreviewFormat), PreviewError> {
        let Self { source, wanted, size, shown } = self;
        let (image, area) = source.read(size)?;
        let mut image = resized(image, area, size)?;
        image.apply_orientation(source.orientation);
        let size = (image.width(), image.height());
        if shown != size {
            let (x, y) = ((size.0 - shown.0) / 2, (size.1 - shown.1) / 2);
            image = image.crop_imm(x, y, shown.0, shown.1);
        }
        // A profile for other colours than those of the pixels would change them.
        let is_rgb = |profile: &Vec<u8>| profile.get(PROFILE_SPACE) == Some(b"RGB ");
        let profile = source.profile.filter(|profile| is_rgb(profile) && image.color().has_color());
        let format = wanted.format.unwrap_or(PreviewFormat::of(source.format));
        Ok((encoded(image, format, wanted.quality, profile)?, format))
    }
}

/// `image`, of which `area` is filled, in another size.
fn resized(
    image: DynamicImage,
    area: (f64, f64),
    (width, height): (u32, u32),
) -> Result<DynamicImage, PreviewError> {
    let is_scaled = (image.width(), image.height()) == (width, height);
    if is_scaled && area == (f64::from(width), f64::from(height)) {
        return Ok(image);
    }
    let mut resized = DynamicImage::new(width, height, image.color());
    let filter = ResizeAlg::Convolution(FilterType::CatmullRom);
    // Not weighed by transparency, which would take a copy of the image.
    let options =
        ResizeOptions::new().resize_alg(filter).use_alpha(false).crop(0.0, 0.0, area.0, area.1);
    // `Resizer::resize` would compile the resizer for 13 pixel types. Decoding produces only these.
    let resize = match image.color() {
        ColorType::L8 => resize_pixels::<U8>,
        ColorType::La8 => resize_pixels::<U8x2>,
        ColorType::Rgb8 => resize_pixels::<U8x3>,
        _ => resize_pixels::<U8x4>,
    };
    resize(&image, &mut resized, &options).map_err(PreviewError::NotAnImage)?;
    Ok(resized)
}

/// Resizes `source` into `target`. Fails unless both have pixels of type `P`.
fn resize_pixels<P: PixelTrait>(
    source: &DynamicImage,
    target: &mut DynamicImage,
    options: &ResizeOptions,
) -> Result<(), String> {
    let (Some(pixels), Some(mut target)) = (source.image_view::<P>(), target.image_view_mut::<P>())
    else {
        return Err(format!("unsupported color type {:?}", source.color()));
    };
    Resizer::new().resize_typed(&pixels, &mut target, options).map_err(|error| error.to_string())
}

/// The size that an image is scaled to, and the part of it in the middle that is shown. No image
/// is enlarged, unless it is stretched.
fn sizes(source: (u32, u32), wanted: &PreviewRequest) -> ((u32, u32), (u32, u32)) {
    let part = |wanted: Option<u32>, of: u32| {
        wanted.map(|wanted| f64::from(wanted) / f64::from(of.max(1)))
    };
    let (x, y) = (part(wanted.width, source.0), part(wanted.height, source.1));
    if wanted.fit == PreviewFit::Fill {
        let size = (wanted.width.unwrap_or(source.0), wanted.height.unwrap_or(source.1));
        return (size, size);
    }
    let factor = match (x, y, wanted.fit) {
        (Some(x), Some(y), PreviewFit::Cover) => x.max(y),
        (Some(x), Some(y), _) => x.min(y),
        (one, other, _) => one.or(other).unwrap_or(1.0),
    };
    // At most the size of the source.
    let scaled = |length: u32| ((f64::from(length) * factor.min(1.0)).round() as u32).max(1);
    let size = (scaled(source.0), scaled(source.1));
    (
        size,
        (
            size.0.min(wanted.width.unwrap_or(u32::MAX)),
            size.1.min(wanted.height.unwrap_or(u32::MAX)),
        ),
    )
}

fn encoded(
    image: DynamicImage,
    format: PreviewFormat,
    quality: u8,
    profile: Option<Vec<u8>>,
) -> Result<Vec<u8>, PreviewError> {
    let mut out = Vec::new();
    // Samples of 8 bits, which all three formats have.
    let image = match (format, image.color().has_alpha()) {
        (PreviewFormat::Jpeg, _) | (_, false) => DynamicImage::ImageRgb8(image.into_rgb8()),
        (_, true) => DynamicImage::ImageRgba8(image.into_rgba8()),
    };
    match format {
        PreviewFormat::Jpeg => {
            write(&image, JpegEncoder::new_with_quality(&mut out, quality), profile)?
        }
        PreviewFormat::Png => write(&image, PngEncoder::new(&mut out), profile)?,
        PreviewFormat::WebP => write(&image, WebPEncoder::new_lossless(&mut out), profile)?,
    }
    Ok(out)
}

fn write(
    image: &DynamicImage,
    mut encoder: impl ImageEncoder,
    profile: Option<Vec<u8>>,
) -> Result<(), PreviewError> {
    if let Some(profile) = profile {
        // A format without profiles has the image without one.
        let _ = encoder.set_icc_profile(profile);
    }
    Ok(image.write_with_encoder(encoder)?)
}

#[cfg(test)]
mod tests {
    use image::{Rgb, RgbImage};

    use super::*;

    fn wanted(width: Option<u32>, height: Option<u32>, fit: PreviewFit) -> PreviewRequest {
        PreviewRequest { width, height, fit, quality: 80, format: None }
    }

    fn scaled(
        content: &[u8],
        wanted: &PreviewRequest,
    ) -> Result<(Vec<u8>, PreviewFormat), PreviewError> {
        PreviewPlan::new(Bytes::copy_from_slice(content), *wanted)?.make()
    }

    #[test]
    fn preview_is_fitted_and_not_enlarged() {
        let check = |source, width, height, fit| sizes(source, &wanted(width, height, fit));
        for (source, width, height, fit, expected) in [
            ((400, 200), Some(100), Some(100), PreviewFit::Cover, ((200, 100), (100, 100))),
            ((400, 200), Some(100), Some(100), PreviewFit::Contain, ((100, 50), (100, 50))),
            ((400, 200), Some(100), Some(100), PreviewFit::Fill, ((100, 100), (100, 100))),
            ((400, 200), Some(100), None, PreviewFit::Cover, ((100, 50), (100, 50))),
            ((400, 200), None, Some(100), PreviewFit::Contain, ((200, 100), (200, 100))),
            ((400, 200), None, None, PreviewFit::Cover, ((400, 200), (400, 200))),
            ((40, 20), Some(100), Some(100), PreviewFit::Cover, ((40, 20), (40, 20))),
            ((40, 20), Some(100), Some(10), PreviewFit::Cover, ((40, 20), (40, 10))),
            ((4_000, 1), Some(10), None, PreviewFit::Contain, ((10, 1), (10, 1))),
        ] {
            assert_eq!(
                check(source, width, height, fit),
                expected,
                "{source:?} {width:?} {height:?} {fit:?}"
            );
        }
    }

    #[test]
    fn a_preview_has_the_asked_size_and_format() {
        let source =
            RgbImage::from_fn(
                64,
                32,
                |x, _| if x < 32 { Rgb([255, 0, 0]) } else { Rgb([0, 0, 255]) },
            );
        let source =
            encoded(DynamicImage::ImageRgb8(source), PreviewFormat::Png, 80, None).unwrap();
        for format in [PreviewFormat::Jpeg, PreviewFormat::Png, PreviewFormat::WebP] {
            let asked = PreviewRequest {
                format: Some(format),
                ..wanted(Some(16), None, PreviewFit::Cover)
            };
            let (preview, made) = scaled(&source, &asked).unwrap();
            let shown = image::load_from_memory(&preview).unwrap().into_rgb8();
            assert_eq!((shown.dimensions(), made), ((16, 8), format));
            let (left, right) = (shown.get_pixel(1, 4), shown.get_pixel(14, 4));
            assert!(
                left[0] > 200 && left[2] < 60 && right[2] > 200 && right[0] < 60,
                "{left:?} {right:?}"
            );
        }
        assert_eq!(
            scaled(&source, &wanted(Some(4), None, PreviewFit::Cover)).unwrap().1,
            PreviewFormat::Png
        );
    }

    #[test]
    fn every_color_type_of_png_is_resized() {
        use ColorType::{L8, L16, La8, La16, Rgb8, Rgb16, Rgba8, Rgba16};
        for color in [L8, La8, Rgb8, Rgba8, L16, La16, Rgb16, Rgba16] {
            let mut source = Vec::new();
            let image = DynamicImage::new(30, 20, color);
            image.write_with_encoder(PngEncoder::new(&mut source)).unwrap();
            let (preview, _) = scaled(&source, &wanted(Some(21), None, PreviewFit::Cover)).unwrap();
            let shown = image::load_from_memory(&preview).unwrap();
            let found = (shown.width(), shown.height(), shown.color().has_alpha());
            assert_eq!(found, (21, 14, color.has_alpha()), "{color:?}");
        }
    }

    /// A file of some bytes can claim to be an image of any size.
    #[test]
    fn huge_and_damaged_images_are_refused() {
        let source = encoded(DynamicImage::new_rgb8(8, 8), PreviewFormat::Png, 80, None).unwrap();
        let mut huge = source.clone();
        huge[16..24].copy_from_slice(&[0, 0, 0x80, 0, 0, 0, 0x80, 0]);
        let asked = wanted(Some(4), None, PreviewFit::Cover);
        // Its header's checksum is wrong now, which counts as damaged.
        assert!(scaled(&huge, &asked).is_err());
        for damaged in [&source[..40], b"", b"<svg/>"] {
            assert!(
                matches!(scaled(damaged, &asked), Err(PreviewError::NotAnImage(_))),
                "{damaged:?}"
            );
        }
    }

    /// What `work` returns, and the bytes by which it raises the memory of this process at most.
    fn measured<T>(work: impl FnOnce() -> T) -> (T, u64) {
        // Forgets the peak until now.
        std::fs::write("/proc/self/clear_refs", "5").unwrap();
        let figure = |name: &str| {
            let status = std::fs::read_to_string("/proc/self/status").unwrap();
            let line = status.lines().find_map(|line| line.strip_prefix(name)).unwrap();
            line.split_whitespace().next().unwrap().parse::<u64>().unwrap() << 10
        };
        let before = figure("VmRSS:");
        let done = work();
        (done, figure("VmHWM:") - before)
    }

    #[test]
    fn large_images_take_little_memory() {
        // All pixels take 17 MiB. The program itself may be read from disk meanwhile.
        let source = DynamicImage::new_rgb8(3_000, 2_000);
        for (format, widths) in [
            (PreviewFormat::Jpeg, &[(300, 12), (1_900, 45)][..]),
            (PreviewFormat::Png, &[(300, 12)]),
        ] {
            let content = Bytes::from(encoded(source.clone(), format, 80, None).unwrap());
            for (width, mib_max) in widths {
                let asked = wanted(Some(*width), None, PreviewFit::Cover);
                let plan = PreviewPlan::new(content.clone(), asked).unwrap();
                let planned = plan.bytes_max() >> 20;
                let (_, bytes) = measured(|| plan.make().unwrap());
                let mib = bytes >> 20;
                assert!(mib <= *mib_max, "{format:?} {width}: {mib} MiB");
                assert!(mib <= planned + 4, "{format:?} {width}: {mib} MiB, not {planned}");
            }
        }
    }

    /// What is reduced while it is read looks like what is reduced afterwards.
    #[test]
    fn reduced_images_show_the_same() {
        let (width, height) = (803, 601);
        let source = RgbImage::from_fn(width, height, |x, y| {
            Rgb([(x * 255 / width) as u8, (y * 255 / height) as u8, 90])
        });
        let source = DynamicImage::ImageRgb8(source);
        for format in [PreviewFormat::Jpeg, PreviewFormat::Png, PreviewFormat::WebP] {
            let content = encoded(source.clone(), format, 95, None).unwrap();
            for side in [20, 70, 99, 150, 300, 700] {
                let asked = PreviewRequest {
                    format: Some(PreviewFormat::Png),
                    ..wanted(Some(side), None, PreviewFit::Cover)
                };
                let shown = scaled(&content, &asked).unwrap().0;
                let shown = image::load_from_memory(&shown).unwrap().into_rgb8();
                assert_eq!(shown.width(), side, "{format:?}");
                for (x, y, pixel) in shown.enumerate_pixels() {
                    let expected = [
                        (2 * x + 1) * 255 / (2 * side),
                        (2 * y + 1) * 255 / (2 * shown.height()),
                        90,
                    ];
                    let is_near =
                        |(found, expected): (&u8, u32)| u32::from(*found).abs_diff(expected) <= 12;
                    assert!(
                        pixel.0.iter().zip(expected).all(is_near),
                        "{format:?} {side} at {x}, {y}: {pixel:?}, not {expected:?}"
                    );
                }
            }
        }
    }
}
